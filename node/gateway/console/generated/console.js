// Generated from ../web/src by `scripts/console build`.
var Ce,Zl,zp,In,ns,qr,Xl,Ir,ea,is,os,ta,rr=Symbol.for("pv"),Ur={},Gr=[],Qp=/^m(i|n|o|s|text|space)$/,na=Array.isArray,oa=Gr.slice,Xn=Object.assign;function Zn(e){e&&e.parentNode&&e.remove()}function $r(e,t,o,r,i){var s={type:e,props:t,key:o,ref:r,__k:null,__:null,__b:0,__e:null,__c:null,constructor:rr,__v:i||++Zl,__i:-1,__u:0};return!i&&Ce.vnode&&Ce.vnode(s),s}function v(e){return e.children}function Hr(e,t){this.props=e,this.context=t,this.__g=0}function eo(e,t){if(t!=null){for(var o;t<e.__k.length;t++)if((o=e.__k[t])&&o.__e)return o.__e;if(typeof e.type!=
"function"||e.props.__P)return null}return e.__&&eo(e.__,e.__i+1)}function rs(e){(8&e.__g||(e.__g|=8,In.push(e),qr++))&&ns==Ce.debounceRendering||((ns=Ce.debounceRendering)||queueMicrotask)(ra)}function ra(){
try{for(var e,t,o,r,i,s,l,a=1;In.length;)if(Ce.__k&&Ce.__k(),In.length>a&&In.sort(Xl),e=In.shift(),a=In.length,e&&8&e.__g&&(i=e.__P)&&(r=(t=e.__v).__e,s=[],l=[],(o=Xn({constructor:rr},t)).__v=t.__v+1,
Ce.vnode&&Ce.vnode(o),ss(i,o,t,e.__n,i.namespaceURI,32&t.__u?[r]:null,s,r||eo(t),32&t.__u,l),o.__v=t.__v,o.__.__k[o.__i]=o,aa(s,o,l),t.__=t.__e=null,o.__e!=r))for(;(o=o.__)&&o.__c&&!o.props.__P;)o.__e=
null,o.__k.some(function(u){return u&&(o.__e=u.__e)})}finally{(qr=In.length)&&(ns||queueMicrotask)(ra)}}function ia(e,t,o,r,i,s,l,a,u,p,d){var b,_,h,k,V,P,A,x=r.__k||Gr;for(na(t)||(t=[t]),u=jp(o,t,x,u,
P=t.length),b=0;b<P;b++)(h=o.__k[b])!=null&&(_=~h.__i&&x[h.__i]||Ur,h.__i=b,A=ss(e,h,_,i,s,l,a,u,p,d),k=h.__e,(_.ref!=h.ref||8&_.__u)&&(_.ref&&ls(_.ref,null,h,_),h.ref&&d.push(h.ref,h.__c||k,h)),V=V||
k,!(4&h.__u)||h.__v&&u&&u==_.__e&&typeof h.type=="function"?typeof h.type=="function"&&A!==void 0?u=A:k&&(u=k.nextSibling):u=sa(h,u,e,!_.__v),_.__&&(_.__=_.__e=null),h.__u&=-21);return o.__e=V,u}function jp(e,t,o,r,i){
var s,l,a,u,p,d,b,_,h,k=o.length,V=k,P=0,A=0,x=e.__k=Array(i);for(s=0;s<i;s++)(l=t[s])!=null&&typeof l!="boolean"&&typeof l!="function"?(typeof l!="object"||l.constructor===String?l=x[s]=$r(null,l):na(
l)?l=x[s]=$r(v,{children:l}):l.constructor===rr&&l.__b?l=x[s]=$r(l.type,l.props,l.key,l.ref,l.__v):x[s]=l,u=s+P,l.__=e,l.__b=e.__b+1,a=null,~(p=l.__i=Yp(l,o,u,V))&&(V--,(a=o[p])&&(a.__u|=2)),a&&a.__v?
(l.__u|=16,p==u-1?P--:p==u+1?P++:p!=u&&(p>u?P--:P++,A=1)):(~p||(i>k?P--:i<k&&P++),typeof l.type!="function"&&(l.__u|=4))):x[s]=null;if(A){for(d=[],b=[],s=0;s<i;s++)if((l=x[s])&&16&l.__u){for(P=0,_=d.length;P<
_;)d[h=P+_>>1]<l.__i?P=h+1:_=h;d[P]=l.__i,b[s]=P+1}for(P=d.length;s--;)b[s]&&(b[s]==P?P--:x[s].__u|=4)}if(V)for(s=0;s<k;s++)!(a=o[s])||2&a.__u||(a.__e==r&&(r=eo(a)),as(a,a));return r}function sa(e,t,o,r){
var i,s,l,a,u;if(typeof e.type=="function"){if(e.props.__P)return t;if(i=e.__k)for(s=0;s<i.length;s++)(l=i[s])&&(l.__=e,t=sa(l,t,o,!1));return t}for(t&&!t.parentNode&&(t=eo(e))&&!t.parentNode&&(t=null),
a=e.__e,u=t;u&&u.nodeType==8;)u=u.nextSibling;for(a!=u&&(!r&&o.moveBefore&&a.parentNode?o.moveBefore(a,t):o.insertBefore(a,t||null)),t=a;(t=t&&t.nextSibling)&&t.nodeType==8&&!t.data.startsWith("$s");)
;return t}function Yp(e,t,o,r){var i,s=e.key,l=e.type,a=t[o],u=a&&!(2&a.__u);if(a===null&&s==null||u&&s==a.key&&l==a.type)return o;if(r>(u?1:0)){for(i=o-1;i>=0;i--)if((a=t[i])&&!(2&a.__u)&&s==a.key&&l==a.type)return i;
for(i=o+1;i<t.length;i++)if((a=t[i])&&!(2&a.__u)&&s==a.key&&l==a.type)return i}return-1}function Jl(e,t,o){o==null&&(o=""),t[0]=="-"?e.setProperty(t,o):e[t]=o}function Or(e,t,o,r,i){var s,l;if(t=="sty\
le")if(typeof o=="string")e.style.cssText=o;else{if(typeof r=="string"&&(e.style.cssText=r=""),r)for(t in r)o&&t in o||Jl(e.style,t);if(o)for(t in o)r&&o[t]===r[t]||Jl(e.style,t,o[t])}else if(t[0]=="o"&&
t[1]=="n")typeof o!="function"&&(o=null),(e.__e||(e.__e={}))[t]=o,o&&typeof r=="function"||(l=os[t]||(os[t]=Jp(t)),(e.__a||(e.__a={}))[t]=is,s=t!=(t=t.replace(ea,"$1")),(t=t.slice(2))[0]<"a"&&(t=t.toLowerCase()),
o?e.addEventListener(t,l,s):e.removeEventListener(t,l,s));else{if(i=="http://www.w3.org/2000/svg")t=t.replace(/xlink(H|:h)/,"h").replace(/sName$/,"s");else if(t!="width"&&t!="height"&&t!="href"&&t!="l\
ist"&&t!="form"&&t!="tabIndex"&&t!="download"&&t!="rowSpan"&&t!="colSpan"&&t!="role"&&t!="popover"&&t in e)try{return void(e[t]=o??"")}catch{}if(typeof o=="function")return;o==null||o===!1&&t[4]!="-"?
e.removeAttribute(t):e.setAttribute(t,t=="popover"&&o==1?"":o)}}function Jp(e){return function(t){var o=this.__e;if(o){if(o=o[e],t[Ir]==null)t[Ir]=is++;else if(t[Ir]<this.__a[e])return;return o(Ce.event?
Ce.event(t):t)}}}function ss(e,t,o,r,i,s,l,a,u,p){var d,b,_,h,k,V,P,A,x,M,T,z,I,le,te,K,q,L,Q=t.type;if(t.constructor!==rr)return null;128&o.__u&&(u=32&o.__u,d=o.__c.__z)&&(t.__u|=u,b=s=[],d.nodeType==
8?a=Br(d,s):s.push(d),a=s[0]||a),(d=Ce.__b)&&d(t);e:if(typeof Q=="function"){_=l.length;try{if(A=t.props,x=(d=Q.prototype)&&d.render,M=(d=Q.contextType)&&r[d.__c],T=d?M?M.props.value:d.__:r,(h=o.__c)?
(t.__c=h,2&h.__g&&(h.__g|=1)):(x?t.__c=h=new Q(A,T):(t.__c=h=new Hr(A,T),h.constructor=Q,h.render=Xp),M&&M.sub(h),h.state||(h.state={}),h.__n=r,h.__g|=8,h.__h=[],h.__k=[]),x&&(h.__s||(h.__s=h.state),Q.
getDerivedStateFromProps&&(h.__s==h.state&&(h.__s=Xn({},h.__s)),Xn(h.__s,Q.getDerivedStateFromProps(A,h.__s)))),k=h.props,V=h.state,h.__v=t,o.__c){if(A!==k&&x&&!Q.getDerivedStateFromProps&&h.componentWillReceiveProps&&
h.componentWillReceiveProps(A,T),t.__v==o.__v&&!(8&h.__g)||!(4&h.__g)&&h.shouldComponentUpdate&&h.shouldComponentUpdate(A,h.__s,T)===!1){t.__v!=o.__v&&(h.props=A,h.state=h.__s,h.__g&=-9),t.__e=o.__e,t.
__k=o.__k,t.__k.some(function(O){O&&(O.__=t)}),Gr.push.apply(h.__h,h.__k),h.__k=[],h.__h.length&&l.push(h),a=eo(o);break e}h.componentWillUpdate&&h.componentWillUpdate(A,h.__s,T),x&&h.componentDidUpdate&&
h.__h.push(function(){h.componentDidUpdate(k,V,P)})}else x&&!Q.getDerivedStateFromProps&&h.componentWillMount&&h.componentWillMount(),x&&h.componentDidMount&&h.__h.push(h.componentDidMount);h.context=
T,h.props=A,h.__P=e,h.__g&=-5,z=Ce.__r,I=x?1:25;do h.__g&=-9,z&&z(t),d=h.render(h.props,h.state=h.__s,h.context);while(8&h.__g&&--I);x&&(Gr.push.apply(h.__h,h.__k),h.__k=[]),h.state=h.__s,h.getChildContext&&
(r=Xn({},r,h.getChildContext())),x&&o.__c&&h.getSnapshotBeforeUpdate&&(P=h.getSnapshotBeforeUpdate(k,V)),le=d&&d.type===v&&d.key==null?d.props.children:d,A.__P&&(d=a,i=(e=A.__P).namespaceURI,u=s=null,
o.props&&o.props.__P!=e&&(o.__k.some(function(O){O&&as(O,O)}),o.__k=null),a=o.__k&&eo(o,0)),a=ia(e,le,t,o,r,i,s,l,a,u,p),A.__P&&(t.__e=null,a=d),t.__u&=-161,b&&b.some(Zn),h.__h.length&&l.push(h),1&h.__g&&
(h.__g&=-4)}catch(O){if(l.length=_,t.__v=null,u||s)if(O&&O.then){if(t.__u|=128|u,s){for(~(q=s.indexOf(a||void 0))||(q=s.length);(L=s[q-1])&&L.nodeType==8;)q--;for(;q<s.length;q++)if(L=s[q])if(s[q]=null,
te){if(L==K)break}else{if(L.nodeType!=8)break;L.data.startsWith("$s")&&(K=Br(te=L))}}if(!te){for(;a&&a.nodeType==8&&a.nextSibling;)a=a.nextSibling;te=a}(d=Br(te=t.__c.__z||(t.__c.__z=te)))?(t.__e=te,a=
d):t.__e=a,a=a&&a.nextSibling}else s&&s.some(Zn);else t.__e=o.__e;t.__k||(t.__k=o.__k||[]),t.__k.some(function(ne){ne&&(ne.__=t)}),O&&O.then||la(t),(d=o.__c)&&d.__v!=t&&((t.__c=d).__v=t),Ce.__e(O,t,o)}}else
a=t.__e=Zp(o.__e,t,o,r,i,s,l,u,p,e);return(d=Ce.diffed)&&d(t),a}function Br(e,t){if(e&&e.nodeType==8&&e.data.startsWith("$s"))for(var o=1;e=e.nextSibling;){if(e.nodeType==8){if(e.data.startsWith("$s"))
o++;else if(e.data.startsWith("/$s")&&!--o)return e}t&&t.push(e)}}function la(e){e&&(e.__c&&(e.__c.__g|=4),e.__k&&e.__k.some(la))}function aa(e,t,o){for(var r=0;r<o.length;)ls(o[r++],o[r++],o[r++]);Ce.
__c&&Ce.__c(t,e),e.some(function(i){try{e=i.__h,i.__h=[],e.some(function(s){s.call(i)})}catch(s){Ce.__e(s,i.__v)}})}function Zp(e,t,o,r,i,s,l,a,u,p){var d,b,_,h,k,V,P,A,x=o.props||Ur,M=t.props,T=t.type;
if(T=="svg"?i="http://www.w3.org/2000/svg":T=="math"?i="http://www.w3.org/1998/Math/MathML":i||(i="http://www.w3.org/1999/xhtml"),s){for(d=0;d<s.length;d++)if((k=s[d])&&(T?k.localName==T:k.nodeType==3)){
e=k,s[d]=null;break}}if(!e){if(A=p.ownerDocument||document,!T)return A.createTextNode(M);e=A.createElementNS(i,T,M.is?M:p),a&&(Ce.__m&&Ce.__m(t,s),a=!1),s=null}if(T){if(p=T=="template"&&e.content||e,s=
T=="textarea"&&M.defaultValue!=null?null:s&&oa.call(p.childNodes),!a&&s)for(x={},d=0;d<e.attributes.length;d++)x[(k=e.attributes[d]).name]=k.value;for(d in x)k=x[d],d=="dangerouslySetInnerHTML"?_=k:d==
"children"||d in M||d=="value"&&"defaultValue"in M||d=="checked"&&"defaultChecked"in M||Or(e,d,null,k,i);for(d in M)k=M[d],d=="children"?h=k:d=="dangerouslySetInnerHTML"?b=k:d=="value"?V=k:d=="checked"?
P=k:a&&typeof k!="function"||x[d]===k||Or(e,d,k,x[d],i);b?(a||_&&(b.__html==_.__html||b.__html==e.innerHTML)||(e.innerHTML=b.__html),t.__k=[]):(_&&(e.textContent=""),(T=="foreignObject"||i=="http://ww\
w.w3.org/1998/Math/MathML"&&Qp.test(T))&&(i="http://www.w3.org/1999/xhtml"),ia(p,h,t,o,r,i,s,l,s?s[0]:o.__k&&eo(o,0),a,u),s&&s.some(Zn)),a&&T!="textarea"||(d="value",T=="progress"&&V==null?e.removeAttribute(
d):V==null||V===e[d]&&(T!="progress"||V)||Or(e,d,V,x[d],i),d="checked",P!=null&&P!=e[d]&&Or(e,d,P,x[d],i))}else x===M||a&&e.data==M||(e.data=M);return e}function ls(e,t,o,r){try{typeof e=="function"?t?
t.__x=e(t)||1:r&&(r=r.__c||r.__e)&&(t=r.__x)&&(r.__x=null,typeof t=="function"?t():e(null)):e.current=t}catch(i){Ce.__e(i,o)}}function as(e,t,o){var r,i,s,l;if(Ce.unmount&&Ce.unmount(e),!(r=e.ref)||r.
current&&r.current!=e.__e||ls(r,null,t,e),r=e.__c){if(r.componentWillUnmount)try{r.componentWillUnmount()}catch(a){Ce.__e(a,t)}r.__P=r.__n=null}if(r=e.__k)for(l=0;l<r.length;l++)r[l]&&as(r[l],t,typeof e.
type!="function"||o&&!e.props.__P);o||((r=e.__c)&&(r=r.__z)&&(i=Br(r,s=[]))&&(r==e.__e&&s.some(Zn),Zn(i),Zn(r)),Zn(e.__e)),e.__e=e.__c=e.__=null}function Xp(e,t,o){return this.constructor(e,o)}function ca(e,t){
var o,r,i,s;Ce.__&&Ce.__(e,t),t.nodeType==9&&(t=t.documentElement),r=(o=e&&32&e.__u)?null:t.__k,t.__k=$r(v,{children:[e]}),i=[],s=[],ss(t,t.__k,r||Ur,Ur,t.namespaceURI,r?null:t.firstChild?oa.call(t.childNodes):
null,i,r?r.__e:t.firstChild,o,s),aa(i,t.__k,s),t.__k.props.children=null}function ua(e){function t(o){var r,i;return this.getChildContext||(r=new Set,(i={})[t.__c]=this,this.getChildContext=function(){return i},this.shouldComponentUpdate=function(s){this.props.value!=s.value&&
r.forEach(function(l){l.__g|=4,rs(l)})},this.sub=function(s){r.add(s);var l=s.componentWillUnmount;s.componentWillUnmount=function(){r.delete(s),l&&l.call(s)}}),o.children}return t.__c="__cC"+ta++,t.__=
e,t.Provider=(t.Consumer=function(o,r){return o.children(r)}).contextType=t,t}Ce={__e:function(e,t,o,r){for(var i,s,l;t=t.__;)if((i=t.__c)&&(t=i.__v)&&!(1&i.__g)){i.__g|=4;try{if((l=(s=i.constructor)&&s.getDerivedStateFromError)&&i.setState(s.getDerivedStateFromError(e)),i.componentDidCatch&&
(i.componentDidCatch(e,r||{}),l=1),l&&8&i.__g)return void(i.__g|=2)}catch(a){e=a}}throw qr=0,e}},Zl=0,zp=function(e){return e!=null&&e.constructor===rr},Hr.prototype.setState=function(e,t){var o=this.
__s;o&&o!=this.state||(o=this.__s=Xn({},this.state)),typeof e=="function"&&(e=e(Xn({},o),this.props)),e&&(Xn(o,e),this.__v&&(t&&this.__k.push(t),rs(this)))},Hr.prototype.forceUpdate=function(e){this.__v&&
(this.__g|=4,e&&this.__h.push(e),rs(this))},Hr.prototype.render=v,In=[],qr=0,Xl=function(e,t){return e.__v.__b-t.__v.__b},Ir=Symbol(),ea=/(PointerCapture)$|Capture$/i,is=0,os={},ta=0;var _a,ft,ma,cs=Object.is,Wr=0,ya=[],Kr=[],dt=Ce,pa=dt.__r,da=dt.diffed,fa=dt.__c,ga=dt.unmount;function Eo(e){var t=_a++;dt.__h&&dt.__h(ft,t,Wr||e),Wr=0;var o=ft.__H||(ft.__H={__:[],__h:[]});return o.
__[t]||(o.__[t]={})}function G(e){return Wr=1,ed(ka,e)}function ed(e,t,o){var r,i=Eo(2);return i.t=e,i.__c||(i.__=[o?o(t):ka(void 0,t),function(s){var l=(i.__N||i.__)[0],a=i.t(l,s);cs(l,a)||(i.__N=[a,
i.__[1]],i.__c.setState({}))}],i.__c=ft,ft.__f||(ft.__f=!0,ft.shouldComponentUpdate=(r=ft.shouldComponentUpdate,function(s,l,a){var u=this.__H;if(!u)return!0;var p=!1,d=this.props!=s;if(u.__.some(function(_){
_.__N&&(p=!0,cs(_.__[0],_.__N[0])||(d=!0))}),r){var b=r.call(this,s,l,a);return p?b||d:b}return!p||d}))),i.__}function ge(e,t){var o=Eo(3);!dt.__s&&Na(o.__H,t)&&(o.__P=!0,o.__=e,o.u=t,ft.__H.__h.push(
o))}function Pe(e){return Wr=5,Sn(function(){return{current:e}},[])}function Sn(e,t){var o=Eo(7);return Na(o.__H,t)&&(o.__=e(),o.__H=t),o.__}function va(e){var t=ft.context[e.__c],o=Eo(9);return o.c=e,t?(o.__==null&&(o.__=!0,t.sub(ft)),t.props.value):e.__}function wa(e){var t=Eo(10),o=G();return t.__=e,ft.componentDidCatch||(ft.componentDidCatch=function(r,i){t.__&&t.__(r,i),o[1](r)}),[o[0],function(){return o[1]()}]}function Sa(){for(var e=Eo(11),t=ft.
__v;!e.__;){var o=t.__c||t,r=o.__m||!t.__&&(o.__m=["P0",0]);r&&(e.__=r[0]+"-"+r[1]++),t=t.__}return e.__}function xa(e){for(var t,o=[],r=function(){try{ir(t)}catch(i){e?dt.__e(i,{__:(t=t.__P)&&t.__v}):
(t.__c=function(){throw i},o.push(t))}};t=Kr.shift();)r();Kr=o}function td(){var e;do for(xa(1);e=ya.shift();){var t=e.__H;if(e.__P&&t)try{t.__h.some(ir),t.__h.some(us),t.__h=[]}catch(o){t.__h=[],dt.__e(
o,e.__v)}}while(Kr.length)}dt.__k=xa,dt.__r=function(e){pa&&pa(e);var t=e.__c,o=t.__H;o&&(ft==t?t.__h=[]:(o.__h.some(ir),o.__h.some(us)),o.__h=[],o.__.some(function(r){r.__N&&(r.__=r.__N),r.u=r.__N=void 0})),
ft=t,_a=0},dt.diffed=function(e){da&&da(e);var t=e.__c;t&&t.__H&&(t.__H.__h.length&&ba(ya.push(t)),t.__H.__.some(function(o){o.u&&(o.__H=o.u)})),ft=null},dt.__c=function(e,t){t.some(function(o){try{o.
__h.some(ir),o.__h=o.__h.filter(function(r){return!r.__||us(r)})}catch(r){o.__h=[function(){throw r}]}}),fa&&fa(e,t)},dt.unmount=function(e){ga&&ga(e);var t,o,r=e.__c;r&&r.__H&&(r.__H.__.some(function(i){
try{if(i.__P&&i.__c){if(o===void 0){for(o=e.__;o&&(!o.__c||!o.__c.__P);)o=o.__;o=o&&o.__c}i.__P=o,ba(Kr.push(i))}else ir(i)}catch(s){t=s}}),r.__H=void 0,t&&dt.__e(t,r.__v))};var ha=typeof requestAnimationFrame==
"function";function nd(e){var t=function(){clearTimeout(o),ha&&cancelAnimationFrame(r),setTimeout(e)},o=setTimeout(t,35),r=ha&&requestAnimationFrame(t)}function ba(e){e!=1&&ma==dt.requestAnimationFrame||
((ma=dt.requestAnimationFrame)||nd)(td)}function ir(e){var t=e.__c;typeof t=="function"&&(e.__c=void 0,t())}function us(e){e.__c=e.__()}function Na(e,t){return!e||e.length!=t.length||t.some(function(o,r){
return!cs(o,e[r])})}function ka(e,t){return typeof t=="function"?t(e):t}var ms="navigated";function F(e,t={}){let o=new URLSearchParams;for(let[i,s]of Object.entries(t))s!=null&&s!==""&&o.set(i,String(s));let r=o.toString();return r?`${e}?${r}`:e}function de(e){return F(location.
pathname,{...Ta(),...e})}function fe(e,{replace:t=!1}={}){t?history.replaceState(null,"",e):history.pushState(null,"",e),dispatchEvent(new Event(ms))}function Ta(){return Object.fromEntries(new URLSearchParams(
location.search))}function W(){let[,e]=G(location.href);return ge(()=>{let t=()=>e(location.href);t();for(let o of[ms,"popstate"])addEventListener(o,t);return()=>{for(let o of[ms,"popstate"])removeEventListener(
o,t)}},[]),Ta()}function Ca(e){document.addEventListener("click",t=>{let r=(t.target instanceof Element?t.target.closest("a"):null)?.getAttribute("href"),i=!(t.ctrlKey||t.metaKey||t.shiftKey||t.altKey);
!r||!i||!e(r.split("?")[0])||(t.preventDefault(),fe(r))})}var od=2e3,rd=5e3,ps="changed",Ro=class extends Error{status;constructor(t,o){super(o),this.status=t}},Nt=e=>e instanceof Ro?e:new Ro(0,e.message);async function Pa(e,t,o){let r,i;try{r=await fetch(`${location.
origin}/api/${e}`,t),i=await r.text()}catch{throw new Ro(0,o)}if(!r.ok)throw new Ro(r.status,i.trim());return JSON.parse(i)}function sr(e,t,o){return Pa(F(e,t),{signal:o},"The node is not responding.")}
async function re(e,t){let o={"Content-Type":"application/json"},r="The node did not respond. The change may or may not have been made.",i={method:"POST",headers:o,body:JSON.stringify(t)},s=await Pa(e,
i,r);return dispatchEvent(new Event(ps)),s}function oe(e,t,{intervalMs:o=od,keepsData:r=!1}={}){let i=e&&F(e,t),[s,l]=G({});return ge(()=>{if(!i)return;let a=0,u,p=async()=>{clearTimeout(a),u?.abort();
let b=new AbortController;u=b,o&&(a=setTimeout(()=>b.abort(),rd));let _=!1;try{let h=await sr(i,{},b.signal);if(u!==b)return;l({url:i,data:h,loadedMs:Date.now()})}catch(h){if(u!==b)return;let k=Nt(h);
_=k.status===401||k.status===403;let V=_||k.status===404;l(P=>P.url===i&&!V?{...P,error:k}:{url:i,error:k})}clearTimeout(a),o&&!_&&!document.hidden&&(a=setTimeout(p,o))},d=()=>{o&&!document.hidden&&p()};
return p(),addEventListener(ps,p),document.addEventListener("visibilitychange",d),()=>{clearTimeout(a),u?.abort(),u=void 0,removeEventListener(ps,p),document.removeEventListener("visibilitychange",d)}},
[i,o]),s.url===i||r?s:{}}var id=Symbol.for("pv"),sd=0;function n(e,t,o,r,i,s){t||(t={});var l,a,u=t;if("ref"in u&&typeof e!="function")for(a in u={},t)a=="ref"?l=t[a]:u[a]=t[a];var p={type:e,props:u,key:o,ref:l,__k:null,__:null,__b:0,__e:null,__c:null,constructor:id,
__v:--sd,__i:-1,__u:0};return(i||s)&&(p.__source=i,p.__self=s),Ce.vnode&&Ce.vnode(p),p}function ie({notes:e}){return n(v,{children:e.map(({level:t,text:o})=>n("span",{class:`note ${t}`,children:o},o))})}function S({name:e,page:t}){let o=n("bdi",{class:"name",children:e});return t?n("a",
{href:F(t,{name:e}),children:o}):o}function Ft({text:e}){let t=e.split("`");return n(v,{children:t.map((o,r)=>r%2===1?n("code",{children:o},o):o)})}function qe({facts:e}){return n("dl",{class:"facts",
children:e.map(([t,o])=>o!==void 0&&n(v,{children:[n("dt",{children:t}),n("dd",{children:o})]},t))})}function xn({figures:e}){return n("dl",{class:"figures",children:e.map(([t,o])=>n("div",{children:[
n("dt",{children:t}),n("dd",{children:o})]},t))})}function Qe({error:e}){return e?n("p",{class:"error",role:"alert",children:n(Ft,{text:e.message})}):null}function hn({nodes:e=[]}){return e.length>0?n(
"p",{class:"caution",children:["This page is incomplete: no response from node ",e.join(", "),"."]}):null}var zr=new Intl.NumberFormat("en",{maximumFractionDigits:0}),Aa=new Intl.NumberFormat("en",{maximumSignificantDigits:3}),ld=new Intl.DateTimeFormat("sv",{dateStyle:"short",timeStyle:"medium"}),lr=e=>t=>t==
null?"\u2013":e(t),N=lr(zr.format),Je=lr(e=>(e<100?Aa:zr).format(e)),he=lr(e=>{let t=["B","KiB","MiB","GiB","TiB"],o=Math.min(Math.floor(Math.log2(Math.max(e,1))/10),t.length-1),r=e/1024**o;return`${(r<
1e3?Aa:zr).format(r)} ${t[o]}`}),Ee=lr(e=>e<120?`${Math.floor(e)} s`:e<7200?`${Math.floor(e/60)} min`:e<172800?`${Math.floor(e/3600)} h`:`${zr.format(Math.floor(e/86400))} days`),ae=lr(e=>Number.isNaN(
new Date(e).getTime())?String(e):ld.format(e)),j=(e,t)=>`${N(e)} ${t}${e===1?"":"s"}`;var ds=ua({isStale:!1}),_t=()=>va(ds);function me({title:e,kind:t,notes:o=[],actions:r,children:i}){let{session:s,isStale:l}=_t(),a=s?.health,u=a&&!["good","notice"].includes(a.level)?a.text:"",p=l?"Out of date":u;return ge(()=>{document.
title=[p,e,"Kontiki"].filter(Boolean).join(" - ")},[p,e]),n(v,{children:[n("div",{class:"heading",children:[n("h1",{children:[t&&n("span",{class:"kind",children:[t," "]}),n("bdi",{children:e})]}),n(ie,
{notes:o}),r&&n("div",{class:"actions",children:r})]}),i]})}function X({title:e,actions:t,children:o}){return n("section",{children:[n("div",{class:"heading",children:[n("h2",{children:e}),t&&n("div",
{class:"actions",children:t})]}),o]})}function pe({state:{data:e,error:t},children:o}){let{isStale:r}=_t(),i=r&&t?.status===0;return n(v,{children:[!i&&n(Qe,{error:t}),e!==void 0?o(e):!t&&n("p",{class:"\
hint loading",children:"Loading\u2026"})]})}function Vt({children:e}){let{session:t}=_t();return t?t.read_refusal?n("p",{class:"caution",children:t.read_refusal}):e:null}function Nn({tabs:e}){let{tab:t="",
name:o}=W(),r=Object.keys(e),i=r.includes(t)?t:r[0];return n(v,{children:[n("nav",{class:"tabs","aria-label":"Sections",children:r.map(s=>n("a",{href:F(location.pathname,{name:o,tab:s}),"aria-current":s===
i?"page":void 0,children:e[s][0]},s))}),n("div",{children:e[i][1]()},i)]})}function kn({title:e,onClose:t,children:o}){let r=Pe(null),i=Sa();return ge(()=>r.current?.showModal(),[]),n("dialog",{ref:r,"aria-labelledby":i,onClose:t,children:[n("h2",{id:i,children:e}),o]})}function zt({
label:e="Close"}){return n("button",{type:"button",onClick:t=>t.currentTarget.closest("dialog")?.close(),children:e})}function gt(e){let t=[...new FormData(e)].filter(([,o])=>typeof o=="string");return Object.
fromEntries(t)}function ad(e){let{label:t,confirm:o=t,isDestructive:r,typeName:i,onSubmit:s,children:l}=e,[a,u]=G({}),[p,d]=G(""),b=async _=>{if(!a.isBusy){u({isBusy:!0});try{let h=await s(gt(_),_);h?
u({result:h}):_.closest("dialog")?.close()}catch(h){u({error:Nt(h)})}}};return a.result?n(v,{children:[n("div",{role:"status",children:a.result}),n("div",{class:"actions",children:n(zt,{})})]}):n("for\
m",{onSubmit:_=>{_.preventDefault(),b(_.currentTarget)},children:[l,i!==void 0&&n("label",{class:"field",children:[n("span",{children:["Type ",n(S,{name:i})," to confirm"]}),n("input",{autocomplete:"o\
ff",onInput:_=>d(_.currentTarget.value)})]}),n(Qe,{error:a.error}),n("div",{class:"actions",children:[n(zt,{label:"Cancel"}),n("button",{type:"submit",class:r?"destructive":"primary",disabled:i!==void 0&&
p!==i,"aria-busy":a.isBusy,children:o})]})]})}function be(e){let{label:t,title:o=t,isAllowed:r=!0,isDestructive:i}=e,{session:s}=_t(),[l,a]=G(!1),u=s?.write_refusal??(r?void 0:"permission required");return n(
v,{children:[n("button",{type:"button",class:i?"risky":void 0,disabled:!s||u!==void 0,title:u,onClick:()=>a(!0),children:t}),l&&n(kn,{title:o,onClose:()=>a(!1),children:n(ad,{...e})})]})}function R({label:e,
hint:t,children:o}){return n("div",{class:"field",children:[n("label",{children:[n("span",{children:e}),o]}),t&&n("small",{children:t})]})}var cd=200;function ud({column:e}){let{title:t,sort:o,hint:r,isNumber:i}=e,{sort:s="name"}=W(),l=s.replace(/^-/,""),a=o?.replace(/^-/,"")===l,[u,p]=s===l?["ascending",`-${l}`]:["descending",l],d=de({sort:a?
p:o,page:null});return n("th",{scope:"col",class:i?"number":void 0,title:r,"aria-sort":a?u:void 0,children:o?n("a",{href:d,children:t}):t})}function md({column:e,row:t}){let o=e.cell(t),r=o==="\u2013"||
o==="0"||o==="0 B";return n("td",{class:`${e.isNumber?"number":""} ${r?"muted":""}`,children:o})}function ce({label:e,columns:t,rows:o,rowKey:r,empty:i}){if(o.length===0)return n("p",{class:"empty",children:i});
let[s,...l]=t;return n("section",{class:"table","aria-label":e,tabIndex:0,children:n("table",{children:[n("thead",{children:n("tr",{children:t.map(a=>n(ud,{column:a},a.title))})}),n("tbody",{children:o.
map(a=>n("tr",{children:[n("th",{scope:"row",children:s.cell(a)}),l.map(u=>n(md,{column:u,row:a},u.title))]},r(a)))})]})})}function Tn({label:e,children:t}){let{search:o=""}=W(),r=Pe(null),i=Pe(0);ge(
()=>{r.current&&r.current!==document.activeElement&&(r.current.value=o)},[o]),ge(()=>()=>clearTimeout(i.current),[]);let s=()=>fe(de({search:r.current?.value,page:null}),{replace:!0});return n("div",{
class:"toolbar",children:[n("input",{ref:r,type:"search","aria-label":e,placeholder:e,onInput:()=>{clearTimeout(i.current),i.current=setTimeout(s,cd)}}),t]})}function fs({page:e,pages:t}){if(t<2)return null;
let o=(r,i)=>r>=1&&r<=t?n("a",{href:de({page:r}),children:i}):n("span",{children:i});return n("nav",{class:"pager","aria-label":"Pages of the list",children:[o(e-1,"Previous"),n("span",{children:["Pag\
e ",N(e)," of ",N(t)]}),o(e+1,"Next")]})}function Ze({path:e,params:t,empty:o,...r}){let{search:i,sort:s,page:l,size:a}=W(),u={...t,search:i,sort:s,page:l,size:a},p=oe(e,u,{keepsData:!0}),{found:d,total:b}=p.
data??{};return n(v,{children:[n(Tn,{label:`Search ${r.label.toLowerCase()}`,children:n("p",{class:"hint",role:"status",children:p.data&&(d===b?`${N(b)} in total`:`${N(d)} of ${N(b)}`)})}),n(pe,{state:p,
children:_=>n(v,{children:[n(hn,{nodes:_.silent}),n(ce,{...r,rows:_.rows,empty:_.total>0?"Nothing matches.":o}),n(fs,{page:_.page,pages:_.pages})]})})]})}var ar="administrator",cr=["read","write","create","alter","delete","describe"],gs=["cluster","access"],ur=["queue","topic","exchange","subscription","group","transaction","subject",...gs],mr=new Map(
[[ar,"everything, regardless of rules"],["reader","reading and describing all data"],["writer","reading, writing and describing all data"],["management","using the management API"],["policymaker","usi\
ng the management API and setting policies"],["monitoring","using the management API and seeing all connections"],["impersonator","publishing with any AMQP user id"]]);function Qr({user:e}){return n("a",{href:F("/access",{user:e}),children:n(S,{name:e})})}function Mo({role:e}){return n("a",{href:F("/access",{tab:"rules",role:e}),children:n(S,{name:e})})}function $n({
values:e}){return n(v,{children:e.map(t=>n("option",{value:t,children:t},t))})}function pr({legend:e,name:t,values:o,checked:r=[]}){return n("fieldset",{class:"access-choices",children:[n("legend",{children:e}),
o.map(i=>n("label",{children:[n("input",{type:"checkbox",name:t,value:i,defaultChecked:r.includes(i)})," ",n(S,{name:i})]},i))]})}var dr=(e,t)=>new FormData(e).getAll(t).map(String);function Ea({access:e}){let t=async({name:o})=>{await re("access/role/create",{name:o})};return n(be,{label:"Create role",confirm:"Create",isAllowed:e.can.alter,onSubmit:t,children:n(R,{label:"Name",hint:"\
Then add rules for the role, and assign it to users.",children:n("input",{name:"name",required:!0,autocomplete:"off"})})})}function pd({name:e,access:t}){let o=async()=>{await re("access/role/delete",
{name:e})};return n(be,{label:"Delete",title:"Delete role",isAllowed:t.can.alter,isDestructive:!0,onSubmit:o,children:n("p",{children:["The role ",n(S,{name:e})," can be deleted once no user or rule r\
efers to it."]})})}var Va=e=>t=>t[e]>0?n("a",{href:F("/access",{tab:e,role:t.name}),children:N(t[e])}):"0";function Ra({access:e}){let t=[{title:"Role",sort:"name",cell:o=>n(v,{children:[n(Mo,{role:o.
name}),o.is_built_in&&n(ie,{notes:[{level:"notice",text:"built in"}]})]})},{title:"Allows",cell:o=>mr.get(o.name)??"what its rules allow"},{title:"Users",sort:"-users",isNumber:!0,cell:Va("users")},{title:"\
Rules",sort:"-rules",isNumber:!0,cell:Va("rules")},{title:"Action",cell:o=>!o.is_built_in&&n(pd,{name:o.name,access:e})}];return n(Ze,{path:"access/roles",label:"Roles",columns:t,rowKey:o=>o.name,empty:"\
No roles."})}function dd({access:e,user:t,role:o}){let r=e.roles.filter(u=>u!==ar),[i,s]=G(r.find(u=>u===o)),[l,a]=G(i?"role":"user");return n(v,{children:[n(R,{label:"Applies to",children:n("select",{name:"subjec\
t",value:l,onInput:u=>a(u.currentTarget.value),children:n($n,{values:["user","role","everybody"]})})}),l==="user"&&n(R,{label:"User name",children:n("input",{name:"user",required:!0,autocomplete:"off",
defaultValue:t})}),l==="role"&&n(R,{label:"Role name",children:n("select",{name:"role",value:i??r[0],onInput:u=>s(u.currentTarget.value),children:n($n,{values:r})})})]})}function jr(e){let t=async(o,r)=>{
let{decision:i,subject:s,kind:l,pattern:a}=o,{number:u,existed:p}=await re("access/rule/add",{allow:i==="allow",subject:s==="everybody"?s:{[s]:o[s]},rights:dr(r,"right"),kind:l,pattern:a});return p&&n(
"p",{children:["This rule already exists, as number ",u,"."]})};return n(be,{label:"Add rule",confirm:"Add",isAllowed:e.access.can.alter,onSubmit:t,children:[n(R,{label:"Decision",hint:"A rule that de\
nies overrides all rules that allow.",children:n("select",{name:"decision",children:n($n,{values:["allow","deny"]})})}),n(dd,{...e}),n(pr,{legend:"Operations",name:"right",values:[...cr,"all"]}),n(R,{
label:"Resource type",children:n("select",{name:"kind",children:n($n,{values:[...ur,"any"]})})}),n(R,{label:"Resource name",hint:"A name, or a prefix followed by *. Use * for all, and for cluster and \
access.",children:n("input",{name:"pattern",required:!0,autocomplete:"off",placeholder:"orders.*"})})]})}function fd({rule:e,access:t}){let o=async()=>{await re("access/rule/delete",{number:e.number})};
return n(be,{label:"Delete",title:`Delete rule ${e.number}`,isAllowed:t.can.alter,isDestructive:!0,onSubmit:o,children:[n("p",{children:n("code",{children:n(S,{name:e.name})})}),n("p",{children:[e.allow?
"Clients lose this permission at once, unless something else allows it.":"Clients gain this permission at once, if something else allows it.",e.is_acl&&" This deletes the whole Kafka ACL: all rows wit\
h this number."]})]})}function gd({user:e,role:t}){return e!==null?n(Qr,{user:e}):t===null?"everybody":n(v,{children:["role ",n(Mo,{role:t})]})}var hd=[{title:"Rule",sort:"name",cell:e=>n(v,{children:[
e.number," ",e.is_acl&&n(ie,{notes:[{level:"notice",text:"Kafka ACL"}]})]})},{title:"Decision",cell:({allow:e})=>n(ie,{notes:[{level:e?"good":"critical",text:e?"allow":"deny"}]})},{title:"Applies to",
cell:gd},{title:"Operations",cell:e=>e.rights.join(", ")||"none"},{title:"Resource type",cell:e=>e.kind},{title:"Resource name",cell:e=>n(S,{name:e.pattern})}];function Yr({access:e,user:t,role:o}){let r={
title:"Action",cell:i=>n(fd,{rule:i,access:e})};return n(v,{children:[o&&n("p",{children:["Rules of the role ",n(S,{name:o}),"."," ",mr.has(o)&&`The role itself allows ${mr.get(o)}. `,n("a",{href:de({
role:null,page:null}),children:"Show all rules"})]}),n(Ze,{path:"access/rules",params:{user:t,role:o},label:"Rules",columns:[...hd,r],rowKey:i=>`${i.number} ${i.name}`,empty:"No rules. Add one to allo\
w more than the built-in roles do, or to deny something."})]})}function bd({basis:e,role:t,rule:o}){return o?n(v,{children:["by rule ",o.number,":"," ",n("code",{children:n(S,{name:o.name})})]}):e==="role"?`by the built-in role ${t}.`:e==="permission"?"by a permi\
ssion in the virtual host.":e==="disabled"?"because the user is disabled.":"because nothing allows it."}function Ma({user:e}){let{right:t="",kind:o="",resource:r=""}=W(),i={right:t||cr[0],kind:o||ur[0],
resource:r},[s,l]=G(i);ge(()=>l(i),[t,o,r]);let u=oe(t&&o?"access/check":null,{user:e,right:t,kind:o,resource:r},{intervalMs:0}),d=s.right===t&&s.kind===o&&s.resource===r?u.data:void 0,b=gs.includes(s.
kind),_=h=>({value:s[h],onInput:k=>l({...s,[h]:k.target.value})});return n(v,{children:[n("form",{class:"toolbar",onSubmit:h=>{h.preventDefault(),fe(de(s),{replace:!0})},children:[n(R,{label:"Operatio\
n",children:n("select",{..._("right"),children:n($n,{values:cr})})}),n(R,{label:"Resource type",children:n("select",{..._("kind"),children:n($n,{values:ur})})}),n(R,{label:"Resource name",children:n("\
input",{..._("resource"),required:!0,disabled:b,autocomplete:"off"})}),n("button",{type:"submit",children:"Check"})]}),n(Qe,{error:u.error}),n("div",{role:"status","aria-label":"Decision",children:d&&
n("p",{class:"card",children:[n(ie,{notes:[d.is_allowed?{level:"good",text:"Allowed"}:{level:"critical",text:"Denied"}]})," ",bd(d)]})}),n("p",{class:"hint",children:"Roles in a client's token and SQS\
 queue policies can allow more."})]})}var _d=8;function Da({isRequired:e}){return n("input",{name:"password",type:"password",autocomplete:"new-password",minLength:_d,required:e})}function Fa({access:e}){let t=async({name:o,password:r},i)=>{
await re("access/user/create",{name:o,password:r,roles:dr(i,"role")}),fe(F("/access",{user:o}))};return n(be,{label:"Create user",confirm:"Create",isAllowed:e.can.alter,onSubmit:t,children:[n(R,{label:"\
Name",children:n("input",{name:"name",required:!0,autocomplete:"off"})}),n(R,{label:"Password",hint:"At least 8 characters, or empty for a user with a certificate, token or access key.",children:n(Da,
{isRequired:!1})}),n(pr,{legend:"Roles",name:"role",values:e.roles})]})}var La=[["connections","Connections"],["requests_per_s","Requests per second"],["bytes_per_s","Bytes per second"]];function yd({
user:e,isAllowed:t}){return n(be,{label:"Change limits",confirm:"Save",isAllowed:t,onSubmit:async r=>{let i=La.filter(([l])=>r[l]!==""),s=Object.fromEntries(i.map(([l])=>[l,Number(r[l])]));await re("a\
ccess/user/limits",{name:e.name,...s})},children:[n("p",{children:"The limits apply on each node. 0 is unlimited, and an empty field keeps its limit."}),La.map(([r,i])=>n(R,{label:i,children:n("input",
{name:r,type:"number",min:0,defaultValue:e.limits?.[r]})},r))]})}function Oa({user:e,access:t}){let{name:o,is_disabled:r}=e,i=t.can.alter,s=async a=>{await re("access/user/alter",{name:o,...a})},l=async()=>{
await re("access/user/delete",{name:o}),fe("/access")};return n("div",{class:"actions",children:[n(be,{label:"Change roles",confirm:"Save",isAllowed:i,onSubmit:(a,u)=>s({roles:dr(u,"role")}),children:n(
pr,{legend:"Roles",name:"role",values:t.roles,checked:e.roles})}),n(be,{label:"Set password",confirm:"Save",isAllowed:i,onSubmit:({password:a})=>s({password:a}),children:n(R,{label:"New password",hint:"\
Clients that logged in with the old one lose access.",children:n(Da,{isRequired:!0})})}),n(yd,{user:e,isAllowed:i}),n(be,{label:r?"Enable":"Disable",isAllowed:i,isDestructive:!r,onSubmit:()=>s({is_disabled:!r}),
children:n("p",{children:r?"The user can log in again with the same credentials.":"The user's clients lose access at once. Credentials, roles and rules are kept."})}),n(be,{label:"Delete user",isAllowed:i,
isDestructive:!0,typeName:o,onSubmit:l,children:n("p",{children:"This deletes the user's password, access keys, role assignments and permissions in virtual hosts. Rules for this name are kept, and sti\
ll apply to a certificate, a token or a new user with this name."})})]})}function hs(e){let t=new Set([...e.is_file_administrator?[ar]:[],...e.roles]);return t.size===0?"none":[...t].map((o,r)=>n(v,{children:[r>0&&", ",n(Mo,{role:o})]},o))}function bs(e){return[e.is_file_administrator&&
"administrator file",e.has_password&&"password",e.access_keys>0&&j(e.access_keys,"access key")].filter(Boolean).join(", ")||"only a certificate or token"}function _s({limits:e}){return e?[e.connections>
0&&j(e.connections,"connection"),e.requests_per_s>0&&`${j(e.requests_per_s,"request")}/s`,e.bytes_per_s>0&&`${he(e.bytes_per_s)}/s`].filter(Boolean).join(", ")||"unlimited":"default"}function ys({name:e,
connections:t}){return t===null?"\u2013":t===0?"0":n("a",{href:F("/connections",{user:e}),children:N(t)})}var vd=[{title:"User",sort:"name",cell:e=>n(v,{children:[n(Qr,{user:e.name}),e.is_disabled&&n(
ie,{notes:[{level:"warning",text:"disabled"}]})]})},{title:"Roles",cell:hs},{title:"Logs in with",cell:bs},{title:"Limits",hint:"On each node",cell:_s},{title:"Connections",sort:"-connections",isNumber:!0,
cell:ys}];function Ia(){let{role:e}=W();return n(v,{children:[e&&n("p",{children:["Users with the role ",n(S,{name:e}),"."," ",n("a",{href:de({role:null,page:null}),children:"Show all users"})]}),n(Ze,
{path:"access/users",params:{role:e},label:"Users",columns:vd,rowKey:t=>t.name,empty:e?"No user has this role.":"No users. Create one for each application."})]})}var wd=[{title:"Virtual host",cell:([e])=>n(S,{name:e})},...["Configure","Write","Read"].map(e=>({title:e,cell:([,t])=>n(S,{name:t?.[e.toLowerCase()]??""})}))];function Sd({user:e,access:t}){return n(
v,{children:[e.is_stored&&n(Oa,{user:e,access:t}),e.is_disabled&&n("p",{class:"caution",children:"This user is disabled and cannot log in."}),e.is_file_administrator&&n("p",{class:"hint",children:"Thi\
s administrator is defined in the node's administrator file."}),!e.is_stored&&!e.is_file_administrator&&n("p",{class:"hint",children:"The cluster has no user with this name. Its rules apply to a clien\
t whose certificate or token has this name."}),n(hn,{nodes:e.silent}),n("div",{class:"card",children:n(qe,{facts:[["Roles",hs(e)],["Logs in with",bs(e)],["Limits on each node",_s(e)],["Connections",ys(
e)]]})})]})}function $a({name:e,access:t}){let o=oe("access/user",{name:e});return n(pe,{state:o,children:r=>n(v,{children:[n(Sd,{user:r,access:t}),n(X,{title:"Check a permission",children:n(Ma,{user:e})}),
n(X,{title:"Rules that apply",actions:n(jr,{access:t,user:e}),children:n(Yr,{access:t,user:e})}),r.permissions.length>0&&n(X,{title:"Permissions in virtual hosts",children:n(ce,{label:"Permissions",columns:wd,
rows:r.permissions,rowKey:([i])=>i,empty:null})})]})})}function xd(){return n("p",{class:"caution",children:["Logins are off, so rules are not enforced: every client may do everything. To turn them on, set ",n("code",{children:"access.enabled = true"})," \
and ",n("code",{children:"access.administrator_file"})," on all nodes."]})}function Nd({roles:e}){return n("p",{class:"empty",children:["Viewing users, roles and rules requires permission to describe ",
n("code",{children:"access"}),". Your roles: ",n(S,{name:e.join(", ")||"none"}),"."]})}function kd({access:e}){let{role:t}=W();return n(v,{children:[n("div",{class:"actions",children:[n(Fa,{access:e}),
n(Ea,{access:e}),n(jr,{access:e,role:t})]}),n(Nn,{tabs:{users:["Users",()=>n(Ia,{})],roles:["Roles",()=>n(Ra,{access:e})],rules:["Rules",()=>n(Yr,{access:e,role:t})]}})]})}function Td({user:e}){let t=oe(
"access"),o=r=>r.can.describe?e?n($a,{name:e,access:r},e):n(kd,{access:r}):n(Nd,{roles:r.own_roles});return n(pe,{state:t,children:r=>n(v,{children:[!r.has_logins&&n(xd,{}),o(r)]})})}function Ha(){let{
user:e}=W();return n(me,{title:e||"Access",kind:e&&"User",children:n(Vt,{children:n(Td,{user:e})})})}var Cd=new Map([["amqp","AMQP"],["console","Console"],["grpc","gRPC"],["kafka","Kafka"],["kurrentdb","KurrentDB"],["management","Management"],["registry","Registry"],["sqs","SQS"]]),Jr=e=>Cd.get(e)??e;
function Pd({row:e,isAllowed:t}){let o=async()=>{await re("connections/close",{node:e.node,id:e.id,address:e.name})};return n(be,{label:"Disconnect",title:`Disconnect ${e.name}`,isAllowed:t,isDestructive:!0,
onSubmit:o,children:[n(qe,{facts:[["Protocol",Jr(e.protocol)],["User",e.user?n(S,{name:e.user},"user"):void 0],["Client",e.client_name?n(S,{name:e.client_name},"client"):void 0]]}),n("p",{children:"Th\
e client sees a network failure. Its requests in progress fail, its unacknowledged messages are delivered again, and its exclusive AMQP queues are deleted. Most clients reconnect: to keep one out, dis\
able its user."})]})}var Ba=e=>[{title:"Address",sort:"name",cell:t=>n(S,{name:t.name})},{title:"Protocol",sort:"protocol",cell:t=>n(v,{children:[Jr(t.protocol)," ",t.is_encrypted&&n(ie,{notes:[{level:"\
good",text:"TLS"}]})]})},{title:"User",sort:"user",hint:"First user that logged in on the connection",cell:({user:t})=>t?n("a",{href:F("/access",{user:t}),children:n(S,{name:t})}):"\u2013"},{title:"Cl\
ient",sort:"client_name",hint:"Kafka client id, AMQP connection name or user agent, as the client reports it",cell:({client_name:t})=>t?n("span",{class:"connections-client",children:n(S,{name:t})}):"\u2013"},
{title:"Node",sort:"node",isNumber:!0,cell:t=>t.node},{title:"Age",sort:"-age",isNumber:!0,cell:t=>Ee(t.age)},{title:"In",sort:"-bytes_in",hint:"Bytes received from the client",isNumber:!0,cell:t=>he(
t.bytes_in)},{title:"Out",sort:"-bytes_out",hint:"Bytes sent to the client",isNumber:!0,cell:t=>he(t.bytes_out)},{title:"Action",cell:t=>n(Pd,{row:t,isAllowed:e})}];function Ad({view:e}){let{protocol:t=""}=W(),o={...t&&{[t]:0},...e.protocols},r=[["",e.total],...Object.entries(o).sort()];return n("nav",{class:"connections-protocols","aria-label":"Protocols",children:r.
map(([i,s])=>n("a",{href:de({protocol:i,page:null}),"aria-current":i===t?"true":void 0,children:[n("span",{children:i?Jr(i):"All"})," ",n("b",{children:N(s)})]},i))})}function Vd(){let{user:e,protocol:t,
search:o,sort:r,page:i,size:s}=W(),a=oe("connections",{user:e,protocol:t,search:o,sort:r,page:i,size:s},{keepsData:!0});return n(pe,{state:a,children:u=>n(v,{children:[!u.can.see_all&&n("p",{class:"hi\
nt",children:["These are your own connections. Administrators and users with the role"," ",n("code",{children:"monitoring"})," see all."]}),e&&n("p",{children:["Connections of ",n(S,{name:e}),"."," ",
n("a",{href:de({user:null,page:null}),children:"Show all users"})]}),n(hn,{nodes:u.silent}),n(Ad,{view:u}),n(Tn,{label:"Search address, user or client",children:n("p",{class:"hint",role:"status",children:u.
found<u.total&&`${N(u.found)} of ${N(u.total)}`})}),n(ce,{label:"Connections",columns:Ba(u.can.close),rows:u.rows,rowKey:p=>`${p.node}-${p.id}`,empty:u.total>0?"Nothing matches.":"No connections."}),n(
fs,{page:u.page,pages:u.pages}),u.found>u.rows_max&&n("p",{class:"hint",children:["The pages contain the first ",N(u.rows_max)," connections. Search or sort to see others."]})]})})}function qa(){return n(
me,{title:"Connections",children:n(Vt,{children:n(Vd,{})})})}var Ed=/[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu,Rd=/"(?:[^"\\]|\\.?)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/gs;function Cn(e){return e.replaceAll(`\r
`,`
`).replace(Ed,t=>{let o=t.charCodeAt(0).toString(16).toUpperCase().padStart(4,"0");return t===`
`||t==="	"?t:`\u2039U+${o}\u203A`})}function Lo(e){let t=0,o=i=>(t=Math.max(t+i,0),`
${"  ".repeat(Math.min(t,20))}`);return(e.match(Rd)??[]).map(i=>i==="{"||i==="["?i+o(1):i==="}"||i==="]"?o(-1)+i:i===","?i+o(0):i===":"?": ":i).join("")}var Ua=e=>e.match(/../g)??[],Ga=e=>Ua(e).join("\
 ");function Wa(e){let t=Ua(e),o=[];for(let r=0;r<t.length;r+=16){let i=t.slice(r,r+16),l=i.map(u=>Number.parseInt(u,16)).map(u=>u>31&&u<127?String.fromCharCode(u):"."),a=i.join(" ").padEnd(48);o.push(
`${r.toString(16).padStart(4,"0")}  ${a} ${l.join("")}`)}return o.join(`
`)}var Md={text:"Text",json:"JSON",decoded:"Decoded with its schema",hex:"Binary"};function Ka({format:e,text:t,is_truncated:o}){return(e==="hex"?Ga(t):Cn(t))+(o?"\u2026":"")}function Qt({content:e,absent:t="\
tombstone"}){return e?.bytes?n(v,{children:[e.format==="hex"&&n("span",{class:"muted",children:"binary "}),n("bdi",{class:"message-preview",children:Ka(e)})]}):n("span",{class:"muted",children:e?"empt\
y":t})}function Pn(e){let{content:t,download:o,fileName:r="message",label:i="Content"}=e,{format:s,text:l=""}=t??{},a=Sn(()=>s==="hex"?Wa(l):Cn(s==="text"?l:Lo(l)),[s,l]);return t?t.bytes===0&&!l?n("p",
{class:"empty",children:"Empty (0 bytes)."}):n(v,{children:[n("div",{class:"toolbar",children:[n("p",{class:"hint",children:[Md[t.format],", ",he(t.bytes),".",t.is_truncated&&" Only the beginning is s\
hown."]}),o&&n("a",{class:"message-download",href:o,download:r,children:"Download"})]}),t.problem&&n("p",{class:"caution",children:["Not decoded: ",n(Ft,{text:Cn(t.problem)})]}),n("section",{class:"me\
ssage-text","aria-label":i,tabIndex:0,children:n("pre",{children:t.is_truncated?`${a}\u2026`:a})})]}):n("p",{class:"empty",children:"Tombstone: the value is null."})}function Ld(e,{text:t}){if(e==="ko\
ntiki.amqp.types")return"types of the AMQP headers";if(/^\d+$/.test(t))return e==="kontiki.amqp.timestamp"?ae(Number(t)*1e3):/^kontiki\..*-at$/.test(e)?ae(Number(t)):void 0}function Dd({header:{name:e,
value:t}}){if(!t?.bytes)return n("span",{class:"muted",children:t?"empty":"null"});let o=Ld(e,t)??(t.format==="hex"?"binary":void 0);return n(v,{children:[n("bdi",{class:"message-header",children:Ka(t)}),
o&&n("span",{class:"muted",children:[" (",o,")"]})]})}function Zr({headers:e}){return e.length===0?n("p",{class:"hint",children:"No headers."}):n("dl",{class:"facts",children:e.map(t=>n(v,{children:[n(
"dt",{children:n("bdi",{children:Cn(t.name)})}),n("dd",{children:n(Dd,{header:t})})]}))})}var Fd=1e6;function Ot(e,t,o={}){let{rowsPerStep:r=50,merge:i=(b,_)=>[...b,..._].slice(-500)}=o,s=F(e,t),l=b=>({rows:r,scanned:b+Fd}),a=()=>({url:s,rows:[],scanned:0,remaining:null,next:"",goal:l(0)}),
[u,p]=G(a);u.url!==s&&p(a());let d=u.url===s?u:{...a(),goal:null};return ge(()=>{let{goal:b,next:_}=u;if(!b||u.url!==s)return;let h=new AbortController;return sr(e,{...t,cursor:_},h.signal).then(k=>{if(h.
signal.aborted)return;let V=u.scanned+k.scanned,P={...b,rows:b.rows-k.rows.length},A=k.next===null||P.rows<=0||V>=b.scanned,x=i(u.rows,k.rows);p({...k,url:s,rows:x,scanned:V,goal:A?null:P})},k=>{h.signal.
aborted||p({...u,goal:null,error:Nt(k)})}),()=>h.abort()},[u]),{...d,isRunning:u.url!==s||d.goal!==null,cancel:()=>p(b=>({...b,goal:null})),resume:()=>p(b=>({...b,goal:l(b.scanned),error:void 0})),restart:()=>p(
a())}}function kt({scan:e}){let{scanned:t,remaining:o,isRunning:r,next:i}=e,s=o===null?void 0:t+o,[l,a]=r?["Cancel",e.cancel]:i===null?["Refresh",e.restart]:["Continue",e.resume];return n(v,{children:[
n(Qe,{error:e.error}),n("div",{class:"toolbar","aria-busy":r,children:[r&&n("progress",{"aria-label":"Scan",max:s||1,value:s?t:0}),n("p",{class:"hint",role:"status",children:i===null?`Examined all ${N(
t)}.`:`Examined ${N(t)}${s?` of about ${N(s)}`:""}.`}),n("button",{type:"button",onClick:a,children:l})]})]})}function Xr({store:e,tags:t}){return n("span",{class:"events-tags",children:t.map(o=>n("a",{href:F("/events",{store:e,tag:o}),children:n(S,{name:o})},o))})}function Od(e){return[{title:"Stream",cell:({stream:t})=>n("a",{href:F("/stream",{store:e,name:t}),children:n(S,{name:t})})},{title:"Revision",isNumber:!0,cell:t=>t.revision},{title:"Type",cell:t=>n(S,
{name:t.type})},{title:"Time",cell:t=>ae(t.time_ms)},{title:"Tags",cell:t=>n(Xr,{store:e,tags:t.tags})},{title:"Data",cell:t=>n(Qt,{content:t.data})}]}function za({store:e}){let{prefix:t="",type:o="",
tag:r=""}=W(),s=Ot("events",{store:e,prefix:t,type:o,tag:r}),l=!!(t||o||r),a=Pe(null);return ge(()=>a.current?.reset(),[t,o,r]),n(X,{title:"Newest events",children:[n("form",{ref:a,class:"toolbar",onSubmit:u=>{
u.preventDefault(),fe(de(gt(u.currentTarget)))},children:[n(R,{label:"Stream starts with",children:n("input",{name:"prefix",defaultValue:t,placeholder:"order-"})}),n(R,{label:"Type",children:n("input",
{name:"type",defaultValue:o})}),n(R,{label:"Tag",children:n("input",{name:"tag",defaultValue:r})}),n("button",{type:"submit",children:"Filter"}),l&&n("a",{href:F("/events",{store:e}),children:"Clear f\
ilters"})]}),(s.rows.length>0||s.next===null)&&n(ce,{label:"Events",columns:Od(e),rows:s.rows,rowKey:u=>u.position,empty:l?"No event matches.":"This store has no events."}),n(kt,{scan:s}),!r&&s.rows.length>
0&&n("p",{class:"hint",children:"Deleted and truncated events are listed until the store removes them."})]})}function Id({stores:e,default:t}){let o=e.map(({name:s})=>s),{store:r=o.includes(t)?t:o[0]}=W();if(r===void 0)return n("p",{class:"empty",children:["There is no event store that you may see. The first\
 event creates one:"," ",n("code",{children:["echo '","{}","' | kontiki event append order-1 --type OrderPlaced"]})]});let i=e.find(({name:s})=>s===r);return n(v,{children:[n("form",{class:"toolbar",onSubmit:s=>{
s.preventDefault(),fe(F("/stream",{store:r,name:gt(s.currentTarget).name}))},children:[n(R,{label:"Store",children:n("select",{value:r,onChange:s=>fe(F("/events",{store:s.currentTarget.value})),children:(i?
o:[r,...o]).map(s=>n("option",{value:s,children:s},s))})}),n(R,{label:"Stream name",children:n("input",{name:"name",type:"search",required:!0,placeholder:"order-17"})}),n("button",{type:"submit",class:"\
primary",children:"Open stream"})]}),n(Vt,{children:i?.can.read===!1?n("p",{class:"caution",children:["Viewing events requires permission to read the topic ",n(S,{name:r}),"."]}):n(za,{store:r})})]})}
function Qa(){let e=oe("events/stores",{},{intervalMs:1e4});return n(me,{title:"Events",children:n(pe,{state:e,children:t=>n(Id,{...t})})})}var vs=16<<20;function Do({label:e="Body",allowsTombstone:t}){return n(v,{children:[n(R,{label:e,children:n("textarea",{name:"value",rows:6,spellcheck:!1})}),n(R,{label:"File",hint:`Sent instead of te\
xt. At most ${he(vs)}.`,children:n("input",{name:"file",type:"file"})}),t&&n("label",{children:[n("input",{name:"tombstone",type:"checkbox"})," Tombstone (null)"]}),n(R,{label:"Key",children:n("input",
{name:"key",autocomplete:"off"})}),n(R,{label:"Headers",hint:"One name=value per line.",children:n("textarea",{name:"headers",rows:2,spellcheck:!1})})]})}function $d(e){return e.split(/\r?\n/).filter(
o=>o.trim()!=="").map(o=>{let r=o.indexOf("=");if(r<1)throw new Error(`The header ${JSON.stringify(o)} is not name=value.`);return[o.slice(0,r).trim(),o.slice(r+1)]})}function Hd(e){if(e.size>vs)throw new Error(
`The file has ${e.size} bytes; the limit is ${vs}.`);return new Promise((t,o)=>{let r=new FileReader;r.onload=()=>t(String(r.result).split(",")[1]??""),r.onerror=()=>o(new Error("The file cannot be re\
ad. Choose it again.")),r.readAsDataURL(e.slice())})}async function Fo(e,t){let o=t.querySelector("[name=file]")?.files?.[0],i=[e.value&&"text",o&&"a file",e.tombstone&&"a tombstone"].filter(Boolean);
if(i.length>1)throw new Error(`Send either ${i.join(" or ")}.`);let s={key:e.key||null,headers:$d(e.headers??"")};return o?{...s,value_base64:await Hd(o)}:{...s,value:e.tombstone?null:e.value??""}}var gr={direct:"the bindings whose key equals the routing key",topic:"the bindings whose pattern matches the routing key",fanout:"all bindings",headers:"the bindings whose arguments match the headers",
"consistent-hash":"one binding, chosen by consistent hashing","modulus-hash":"one binding, chosen by the hash of the routing key",random:"one binding, chosen at random"},Oo=e=>e.kind.split(" ")[0],bn=(e,t)=>e.
exchanges.find(o=>o.name===t),jt=({kind:e,name:t})=>`${e} ${t}`,fr=e=>JSON.stringify([e.source,jt(e.to),e.is_alternate]);function Bd(e){let{key:t,filter:o,is_suspended:r}=e;return[t,e.arguments,o&&`if\
 ${o}`,r&&"suspended"].filter(s=>!!s)}function ja(e,t){let o=new Map,r=s=>{let l=o.get(fr(s))??{...s,labels:[],isTaken:!1};return o.set(fr(s),l),l};for(let s of e.bindings){let{source:l,to:a}=s;r({source:l,
to:a,is_alternate:!1}).labels.push(...Bd(s))}for(let{name:s,alternate:l}of e.exchanges)l===null||!bn(e,l)||r({source:s,to:{kind:"exchange",name:l},is_alternate:!0});let i=(t?.steps??[]).filter(s=>!o.has(
fr(s))).map(r);for(let s of t?.steps??[])r(s).isTaken=!0;return[...new Set([...i,...o.values()])]}var Ya={direct:"Must equal the routing key.",topic:"A pattern: * matches one word, # zero or more.","consistent-hash":"The weight, from 1 to 1,000."};function Ja({exchange:{name:e},isAllowed:t}){let{key:o}=W();
return n(be,{label:"Publish a message",confirm:"Publish",isAllowed:t,onSubmit:async(i,s)=>{let l={name:e,routing_key:i.routing_key,message:await Fo(i,s)},{copies:a,ids:u}=await re("exchange/publish",l);
return a===0?n("p",{class:"caution",children:"The message was unroutable and was dropped."}):n(v,{children:[n("p",{children:["Stored in ",j(a,"destination"),":"]}),n("ul",{class:"exchange-ids",children:[
u.map(p=>n("li",{children:n("a",{href:F("/messages",{id:p}),children:["Message ",p]})},p)),a>u.length&&n("li",{children:j(a-u.length,"other")})]})]})},children:[n(R,{label:"Routing key",children:n("in\
put",{name:"routing_key",defaultValue:o,autocomplete:"off"})}),n(Do,{})]})}function Za({exchange:e,isAllowed:t}){let o=Oo(e);return n(be,{label:"Add binding",confirm:"Bind",isAllowed:t,onSubmit:async i=>{
let{created:s}=await re("exchange/bind",{source:e.name,to:{kind:i.kind,name:i.name},key:i.key,is_nats:"is_nats"in i,arguments:i.arguments,filter:i.filter.trim()||null,filter_kind:i.filter_kind});return s?
void 0:"This binding already exists."},children:[n(R,{label:"Destination type",children:n("select",{name:"kind",children:[n("option",{children:"queue"}),n("option",{children:"exchange"}),n("option",{children:"\
topic"})]})}),n(R,{label:"Destination name",children:n("input",{name:"name",required:!0,autocomplete:"off"})}),Ya[o]&&n(R,{label:"Binding key",hint:Ya[o],children:n("input",{name:"key",autocomplete:"o\
ff"})}),o==="topic"&&n("label",{children:[n("input",{name:"is_nats",type:"checkbox"})," NATS syntax: a final > matches one or more words"]}),o==="headers"&&n(R,{label:"Arguments",hint:"One name=value \
per line. With x-match=any, one must match.",children:n("textarea",{name:"arguments",rows:3,spellcheck:!1})}),n(R,{label:"Filter",hint:"Optional, such as body.price > 100.",children:n("textarea",{name:"\
filter",rows:2,spellcheck:!1})}),n(R,{label:"Filter language",children:n("select",{name:"filter_kind",children:[n("option",{value:"cel",children:"CEL"}),n("option",{value:"policy_on_headers",children:"\
SNS filter policy on the headers"}),n("option",{value:"policy_on_body",children:"SNS filter policy on the body"})]})})]})}function Xa({binding:e,from:t}){let{id:o,source:r,to:i,key:s,filter:l}=e,a=async()=>{
await re("exchange/unbind",{source:r,id:o})};return n(be,{label:"Unbind",isAllowed:e.can_unbind,isDestructive:!0,onSubmit:a,children:[n("p",{children:["Exchange ",n(S,{name:r})," will stop routing to ",
i.kind," ",n(S,{name:i.name})," by this binding. Stored messages are kept."]}),n(qe,{facts:[["Key",s||void 0],["Arguments",e.arguments||void 0],["Filter",l??void 0]]}),t?.bindings===1&&t.options.includes(
"auto-delete")&&n("p",{class:"caution",children:"This is its last binding, so the exchange is deleted too."})]})}function ec({exchange:{name:e,bindings:t},isAllowed:o}){return n(be,{label:"Delete",title:"\
Delete exchange",isAllowed:o,isDestructive:!0,typeName:e,onSubmit:async()=>{await re("exchange/delete",{name:e}),fe("/exchanges")},children:n("p",{children:["This deletes the exchange, its ",j(t,"bind\
ing")," and all bindings to it. Publishing to it will fail. Queues keep their messages."]})})}var ws=5,qd=[{title:"To",cell:({to:e,is_suspended:t})=>n(v,{children:[n("span",{class:"kind",children:e.kind})," ",n(S,{name:e.name,page:`/${e.kind}`}),t&&n(ie,{notes:[{level:"warning",text:"queue was\
 deleted"}]})]})},{title:"From",cell:({source:e})=>n(S,{name:e,page:"/exchange"})},{title:"Key",cell:({key:e,is_nats:t})=>n(v,{children:[n(S,{name:e}),t&&n(ie,{notes:[{level:"plain",text:"(NATS)"}]})]})},
{title:"Arguments",cell:e=>n(S,{name:e.arguments})},{title:"Filter",cell:({filter:e})=>n(S,{name:e??""})}];function tc({graph:e,isSearching:t}){let o={title:"Action",cell:r=>n(Xa,{binding:r,from:bn(e,
r.source)})};return n(ce,{label:"Bindings",columns:[...qd,o],rows:e.bindings,rowKey:r=>r.id,empty:t?"Nothing matches.":"No bindings to show. Add one to route messages."})}function nc({name:e,graph:t,isSearching:o}){
let r=a=>t.bindings.filter(u=>u.source===a).length,i=t.exchanges.filter(a=>r(a.name)<a.bindings),s=i.find(a=>a.name===e),l=i.filter(a=>a!==s);return n("div",{role:"status",children:[s&&n("p",{class:"h\
int",children:["Showing ",N(r(e))," of this exchange's ",j(s.bindings,"binding"),".",!o&&" Search for the others; only those that you may describe are shown."]}),l.length>0&&n("p",{class:"hint",children:[
"Further bindings are on the pages of"," ",l.slice(0,ws).map((a,u)=>n("span",{children:[u>0&&", ",n(S,{name:a.name,page:"/exchange"})]},a.name)),l.length>ws&&` and ${j(l.length-ws,"other")}`,"."]}),t.
has_more_sources&&n("p",{class:"hint",children:"More exchanges route here. Search for them."}),t.is_search_incomplete&&n("p",{class:"caution",children:["There are too many bindings to search them all.\
 List them with"," ",n("code",{children:"kontiki exchange bindings"}),"."]})]})}var to=156,xs=14,ei=36,oc=46,hr=12,Ud=24,Gd=6.7,rc=3;function Ns(e,t){let o=[...e];return o.length>t?`${o.slice(0,t-1).join("")}\u2026`:e}function Wd({labels:e,is_alternate:t}){return t?["if no match"]:
(e.length>rc?[...e.slice(0,rc-1),"\u2026"]:e).map(r=>Ns(r,Ud))}var Ss=(e,t=!1)=>({target:e,isRepeat:t,x:0,y:0,height:0,arrows:[]});function ic(e,t,o){o.arrows.push({link:t,from:e,lines:Wd(t),y:0})}function Kd(e,t){
let o=Ss({kind:"exchange",name:e}),r=new Set([jt(o.target)]),i=[];for(let l=[o];l.length>0;){i.push(l);let a=new Map;for(let u of l.filter(p=>p.target.kind==="exchange"&&!p.isRepeat))for(let p of t.filter(
({source:d})=>d===u.target.name)){let d=jt(p.to),b=a.get(d)??Ss(p.to,r.has(d));a.set(d,b),r.add(d),ic(u,p,b)}l=[...a.values()]}let s=new Map;for(let l of t.filter(({to:a})=>jt(a)===jt(o.target))){let a={
kind:"exchange",name:l.source};if(r.has(jt(a)))continue;let u=s.get(l.source)??Ss(a);s.set(l.source,u),ic(u,l,o)}return s.size>0?[[...s.values()],...i]:i}function zd(e,t,o){let r=0;for(let i of e.arrows)
r+=Math.max(i.lines.length*xs+6,r>0?12:oc/2),i.y=o+r;Object.assign(e,{x:t,y:o,height:Math.max(oc,r+10)})}function sc(e,t){let o=Kd(e,t),r=hr;for(let[l,a]of o.entries()){let u=a.flatMap(b=>b.arrows.flatMap(
_=>_.lines)),p=Math.max(0,...u.map(b=>b.length));l>0&&(r+=to+ei+Math.ceil(p*Gd)+16);let d=hr;for(let b of a)zd(b,r,Math.max(d,b.arrows[0]?.from.y??0)),d=b.y+b.height+hr}let i=o.flat(),s=Math.max(...i.
map(l=>l.y+l.height));return{boxes:i,width:r+to+hr,height:s+hr}}var Qd=17;function jd({arrow:e,x:t}){let{link:o,from:r,lines:i,y:s}=e,[l,a]=[r.x+to,r.y+r.height/2],[u,p]=[l+ei/2,l+ei],d=["exchange-arrow",o.isTaken&&"taken",o.is_alternate&&"alternate"];return n("g",
{class:d.filter(Boolean).join(" "),children:[o.labels.length>0&&n("title",{children:o.labels.join(`
`)}),n("path",{d:`M${l} ${a} C${u} ${a} ${u} ${s} ${p} ${s} H${t-6}`}),n("polygon",{points:`${t},${s} ${t-8},${s-4} ${t-8},${s+4}`}),i.map((b,_)=>n("text",{x:p+2,y:s-5-(i.length-1-_)*xs,children:b},_))]})}
function Yd({box:e,graph:t,isCurrent:o,isReached:r}){let{target:i,x:s,y:l,height:a,isRepeat:u}=e,p=i.kind==="exchange"?bn(t,i.name):void 0,d=p?`${Oo(p)} exchange`:i.kind,b=u?`${i.kind}, repeated`:d,_=[
"exchange-box",o&&"current",r&&"taken",u&&"repeat"];return n("g",{children:[n("title",{children:i.name}),n("a",{class:_.filter(Boolean).join(" "),href:F(`/${i.kind}`,{name:i.name}),children:[n("rect",
{x:s,y:l,width:to,height:a,rx:i.kind==="exchange"?16:3}),n("text",{x:s+to/2,y:l+a/2-2,children:[Ns(i.name,Qd)," "]}),n("text",{class:"caption",x:s+to/2,y:l+a/2+14,children:r?`\u2713 ${b}`:b})]})]})}function lc({
name:e,graph:t,path:o}){let{boxes:r,width:i,height:s}=sc(e,ja(t,o)),l=r.flatMap(a=>a.arrows.map(u=>({arrow:u,x:a.x})));return l.sort((a,u)=>Number(a.arrow.link.isTaken)-Number(u.arrow.link.isTaken)),n(
"section",{class:"exchange-diagram","aria-label":"Diagram",tabIndex:0,children:n("svg",{width:i,height:s,children:[l.map(({arrow:a,x:u})=>n(jd,{arrow:a,x:u},fr(a.link))),r.map(a=>{let{target:u,isRepeat:p}=a,
d=u.kind==="exchange"&&u.name===e&&!p,b=a.arrows.some(({link:h})=>h.isTaken),_=`${a.x} ${jt(u)}`;return n(Yd,{box:a,graph:t,isCurrent:d,isReached:b},_)})]})})}var Jd=1e3,Zd=3e3,Xd=20;function ac({isActive:e}){let{key:t="",headers:o="",body:r=""}=W(),i=s=>{let l=gt(s);fe(de({...l,try:l.key?null:1}),{replace:!0})};return n("form",{class:"exchange-trial",onSubmit:s=>{
s.preventDefault(),i(s.currentTarget)},children:[n("div",{class:"toolbar",children:[n(R,{label:"Routing key",children:n("input",{name:"key",defaultValue:t,maxLength:255,autocomplete:"off"})}),n("butto\
n",{type:"submit",class:"primary",children:"Try"}),e&&n("a",{href:de({key:null,headers:null,body:null,try:null}),children:"Clear"})]}),n("details",{open:o!==""||r!==""||void 0,children:[n("summary",{children:"\
Headers and body"}),n("div",{class:"pair",children:[n(R,{label:"Headers",hint:"One name=value per line.",children:n("textarea",{name:"headers",defaultValue:o,maxLength:Jd})}),n(R,{label:"Body",hint:"F\
or filters. It becomes part of this page's URL.",children:n("textarea",{name:"body",defaultValue:r,maxLength:Zd})})]})]})]})}function ef({path:e}){let t=e.steps.map(({to:r})=>r).filter(({kind:r})=>r!==
"exchange"),o=[...new Map(t.map(r=>[jt(r),r])).values()].slice(0,Xd);return e.destinations===0?e.has_hidden?null:n("p",{class:"caution",children:[n("strong",{children:"Unroutable."})," The message wou\
ld reach no queue. It would be dropped, or refused if published as mandatory."]}):n("p",{class:"card",children:[n("strong",{children:["Reaches ",j(e.destinations,"destination"),":"]})," ",o.map((r,i)=>n(
"span",{children:[i>0&&", ",r.kind," ",n(S,{name:r.name,page:`/${r.kind}`})]},jt(r))),e.destinations>o.length&&` and ${N(e.destinations-o.length)} more`]})}function cc({graph:e,path:t}){let o=t.steps.
some(({source:i})=>bn(e,i)?.kind==="random"),r=t.steps.filter(i=>i.is_alternate);return n(v,{children:[n(ef,{path:t}),r.map(({source:i,to:s})=>n("p",{class:"caution",children:["No binding of ",n(S,{name:i}),
" matches, so the message goes to the alternate exchange ",n(S,{name:s.name}),"."]},i)),t.has_hidden&&n("p",{class:"caution",children:"The path continues to a destination that you may not describe."}),
!!t.filter_errors&&n("p",{class:"caution",children:[j(t.filter_errors??0,"filter")," could not be evaluated and did not match. Add the headers or body that filters read."]}),o&&n("p",{class:"hint",children:"\
A random exchange can choose differently for each message."})]})}var uc=1e4;function tf({exchange:e,graph:t}){let{alternate:o,options:r}=e;return n(v,{children:[n("p",{class:"hint",children:["Routes to ",gr[Oo(e)],".",o!==null&&n(v,{children:[" ","If none matches, \
the message goes to ",n(S,{name:o,page:"/exchange"}),"."]}),r.includes("internal")&&" Clients cannot publish to it directly."]}),o!==null&&!bn(t,o)&&n("p",{class:"caution",children:"The alternate exch\
ange does not exist, or you may not describe it."})]})}function nf({name:e,graph:t}){let{key:o,headers:r,body:i,try:s,search:l}=W(),a=!!(o||r||i||s),p=oe(a?"exchange/route":null,{name:e,key:o,headers:r,
body:i},{intervalMs:uc}),d=!!l;return n(v,{children:[n(X,{title:"Where would a message go?",children:[n(ac,{isActive:a}),n(Qe,{error:p.error}),n("div",{role:"status",children:[p.data&&n(cc,{graph:t,path:p.
data}),a&&!p.data&&!p.error&&n("p",{class:"hint loading",children:"Routing\u2026"})]}),n(lc,{name:e,graph:t,path:p.data}),n(nc,{name:e,graph:t,isSearching:d})]}),n(X,{title:"Bindings",children:[n(Tn,{
label:"Search bindings by name or key"}),n(tc,{graph:t,isSearching:d})]})]})}function mc(){let{name:e="",search:t}=W(),r=oe("exchange",{name:e,search:t},{intervalMs:t?0:uc,keepsData:!0}),i=r.data&&bn(
r.data,e),s=r.data?.can,a=(i?[i.kind,...i.options]:[]).map(p=>({level:"notice",text:p})),u=i&&s&&n(v,{children:[!i.options.includes("internal")&&n(Ja,{exchange:i,isAllowed:s.publish}),n(Za,{exchange:i,
isAllowed:s.bind}),n(ec,{exchange:i,isAllowed:s.delete})]});return n(me,{kind:"Exchange",title:e,notes:a,actions:u,children:n(pe,{state:r,children:p=>n(v,{children:[i&&n(tf,{exchange:i,graph:p}),n(nf,
{name:e,graph:p})]})})})}var pc=[["internal","Internal: only other exchanges can route to it"],["auto_delete","Auto-delete: deleted with its last binding"],["delayed","Delayed: applies the header x-delay"]];function of(){let[
e,t]=G("direct");return n(v,{children:[n(R,{label:"Name",children:n("input",{name:"name",required:!0,autocomplete:"off"})}),n(R,{label:"Type",hint:`Routes to ${gr[e]}.`,children:n("select",{name:"kind",
onChange:o=>t(o.currentTarget.value),children:Object.keys(gr).map(o=>n("option",{children:o},o))})}),e==="consistent-hash"&&n(R,{label:"Hash header",hint:"Optional. Hashed instead of the routing key.",
children:n("input",{name:"hash_header",autocomplete:"off"})}),n(R,{label:"Alternate exchange",hint:"Optional. Receives messages that match no binding.",children:n("input",{name:"alternate",autocomplete:"\
off"})}),pc.map(([o,r])=>n("div",{children:n("label",{children:[n("input",{name:o,type:"checkbox"})," ",r]})},o))]})}async function rf(e){let{name:t,kind:o}=e;await re("exchange/create",{name:t,kind:o,
hash_header:e.hash_header||null,alternate:e.alternate||null,...Object.fromEntries(pc.map(([r])=>[r,r in e]))}),fe(F("/exchange",{name:t}))}function dc(){return n(be,{label:"Create exchange",confirm:"C\
reate",onSubmit:rf,children:n(of,{})})}var sf=[{title:"Exchange",sort:"name",cell:({name:e})=>n(S,{name:e,page:"/exchange"})},{title:"Type",cell:({kind:e,options:t})=>[e,...t].join(", ")},{title:"Alternate",hint:"Receives the messages that\
 match no binding",cell:({alternate:e})=>e&&n(S,{name:e,page:"/exchange"})},{title:"Bindings",sort:"-bindings",isNumber:!0,cell:e=>N(e.bindings)}];function fc(){return n(me,{title:"Exchanges",actions:n(
dc,{}),children:[n("p",{class:"hint",children:"An exchange routes each message to the queues whose bindings match. Open one to see its bindings and try a routing key."}),n(Ze,{path:"exchanges",label:"\
Exchanges",columns:sf,rowKey:e=>e.name,empty:n(v,{children:["No exchanges. Create one here, or with ",n("code",{children:"kontiki exchange create NAME"}),". Built-in exchanges such as ",n(S,{name:"amq\
.topic",page:"/exchange"})," are listed once they have been bound."]})})]})}var lf="uplot",af="u-hz",cf="u-vt",uf="u-title",mf="u-wrap",pf="u-under",df="u-over",ff="u-axis",ro="u-off",gf="u-select",hf="u-cursor-x",bf="u-cursor-y",_f="u-cursor-pt",yf="u-legend",vf="u-live",wf="\
u-inline",Sf="u-series",xf="u-marker",gc="u-label",Nf="u-value",_r="width",yr="height";var hc="bottom",Io="left",ks="right",qs="#000",bc=qs+"0",Ts="mousemove",_c="mousedown",Cs="mouseup",yc="mouseenter",vc="mouseleave",wc="dblclick",kf="resize",Tf="scroll",Sc="change",ii="dppxchange",Us="\
--",Wo=typeof window<"u",Rs=Wo?document:null,Ho=Wo?window:null,Cf=Wo?navigator:null,Ae,ti;function Ms(){let e=devicePixelRatio;Ae!=e&&(Ae=e,ti&&Ds(Sc,ti,Ms),ti=matchMedia(`(min-resolution: ${Ae-.001}d\
ppx) and (max-resolution: ${Ae+.001}dppx)`),io(Sc,ti,Ms),Ho.dispatchEvent(new CustomEvent(ii)))}function It(e,t){if(t!=null){let o=e.classList;!o.contains(t)&&o.add(t)}}function Ls(e,t){let o=e.classList;
o.contains(t)&&o.remove(t)}function Ue(e,t,o){e.style[t]=o+"px"}function rn(e,t,o,r){let i=Rs.createElement(e);return t!=null&&It(i,t),o?.insertBefore(i,r),i}function Yt(e,t){return rn("div",e,t)}var xc=new WeakMap;
function _n(e,t,o,r,i){let s="translate("+t+"px,"+o+"px)",l=xc.get(e);s!=l&&(e.style.transform=s,xc.set(e,s),t<0||o<0||t>r||o>i?It(e,ro):Ls(e,ro))}var Nc=new WeakMap;function kc(e,t,o){let r=t+o,i=Nc.
get(e);r!=i&&(Nc.set(e,r),e.style.background=t,e.style.borderColor=o)}var Tc=new WeakMap;function Cc(e,t,o,r){let i=t+""+o,s=Tc.get(e);i!=s&&(Tc.set(e,i),e.style.height=o+"px",e.style.width=t+"px",e.style.
marginLeft=r?-t/2+"px":0,e.style.marginTop=r?-o/2+"px":0)}var Gs={passive:!0},Pf={...Gs,capture:!0};function io(e,t,o,r){t.addEventListener(e,o,r?Pf:Gs)}function Ds(e,t,o,r){t.removeEventListener(e,o,
Gs)}Wo&&Ms();function sn(e,t,o,r){let i;o=o||0,r=r||t.length-1;let s=r<=2147483647;for(;r-o>1;)i=s?o+r>>1:$t((o+r)/2),t[i]<e?o=i:r=i;return e-t[o]<=t[r]-e?o:r}function tu(e){return(o,r,i)=>{let s=-1,l=-1;
for(let a=r;a<=i;a++)if(e(o[a])){s=a;break}for(let a=i;a>=r;a--)if(e(o[a])){l=a;break}return[s,l]}}var nu=e=>e!=null,ou=e=>e!=null&&e>0,ai=tu(nu),Af=tu(ou);function Vf(e,t,o,r=0,i=!1){let s=i?Af:ai,l=i?
ou:nu;[t,o]=s(e,t,o);let a=e[t],u=e[t];if(t>-1)if(r==1)a=e[t],u=e[o];else if(r==-1)a=e[o],u=e[t];else for(let p=t;p<=o;p++){let d=e[p];l(d)&&(d<a?a=d:d>u&&(u=d))}return[a??Fe,u??-Fe]}function ci(e,t,o,r){
let i=Vc(e),s=Vc(t);e==t&&(i==-1?(e*=o,t/=o):(e/=o,t*=o));let l=o==10?An:ru,a=i==1?$t:Jt,u=s==1?Jt:$t,p=a(l(rt(e))),d=u(l(rt(t))),b=Bo(o,p),_=Bo(o,d);return o==10&&(p<0&&(b=Oe(b,-p)),d<0&&(_=Oe(_,-d))),
r||o==2?(e=b*i,t=_*s):(e=au(e,b),t=ui(t,_)),[e,t]}function Ws(e,t,o,r){let i=ci(e,t,o,r);return e==0&&(i[0]=0),t==0&&(i[1]=0),i}var Ks=.1,Pc={mode:3,pad:Ks},wr={pad:0,soft:null,mode:0},Ef={min:wr,max:wr};
function si(e,t,o,r){return mi(o)?Ac(e,t,o):(wr.pad=o,wr.soft=r?0:null,wr.mode=r?3:0,Ac(e,t,Ef))}function ke(e,t){return e??t}function Rf(e,t,o){for(t=ke(t,0),o=ke(o,e.length-1);t<=o;){if(e[t]!=null)return!0;
t++}return!1}function Ac(e,t,o){let r=o.min,i=o.max,s=ke(r.pad,0),l=ke(i.pad,0),a=ke(r.hard,-Fe),u=ke(i.hard,Fe),p=ke(r.soft,Fe),d=ke(i.soft,-Fe),b=ke(r.mode,0),_=ke(i.mode,0),h=t-e,k=An(h),V=Tt(rt(e),
rt(t)),P=An(V),A=rt(P-k);(h<1e-24||A>10)&&(h=0,(e==0||t==0)&&(h=1e-24,b==2&&p!=Fe&&(s=0),_==2&&d!=-Fe&&(l=0)));let x=h||V||1e3,M=An(x),T=Bo(10,$t(M)),z=x*(h==0?e==0?.1:1:s),I=Oe(au(e-z,T/10),24),le=e>=
p&&(b==1||b==3&&I<=p||b==2&&I>=p)?p:Fe,te=Tt(a,I<le&&e>=le?le:ln(le,I)),K=x*(h==0?t==0?.1:1:l),q=Oe(ui(t+K,T/10),24),L=t<=d&&(_==1||_==3&&q>=d||_==2&&q<=d)?d:-Fe,Q=ln(u,q>L&&t<=L?L:Tt(L,q));return te==
Q&&te==0&&(Q=100),[te,Q]}var Mf=new Intl.NumberFormat(Wo?Cf.language:"en-US"),zs=e=>Mf.format(e),Ht=Math,ri=Ht.PI,rt=Ht.abs,$t=Ht.floor,ot=Ht.round,Jt=Ht.ceil,ln=Ht.min,Tt=Ht.max,Bo=Ht.pow,Vc=Ht.sign,
An=Ht.log10,ru=Ht.log2,Lf=(e,t=1)=>Ht.sinh(e)*t,Ps=(e,t=1)=>Ht.asinh(e/t),Fe=1/0;function Ec(e){return(An((e^e>>31)-(e>>31))|0)+1}function Fs(e,t,o){return ln(Tt(e,t),o)}function iu(e){return typeof e==
"function"}function we(e){return iu(e)?e:()=>e}var Df=()=>{},su=e=>e,lu=(e,t)=>t,Ff=e=>null,Rc=e=>!0,Mc=(e,t)=>e==t,Of=/\.\d*?(?=9{6,}|0{6,})/gm,so=e=>{if(uu(e)||Bn.has(e))return e;let t=`${e}`,o=t.match(
Of);if(o==null)return e;let r=o[0].length-1;if(t.indexOf("e-")!=-1){let[i,s]=t.split("e");return+`${so(i)}e${s}`}return Oe(e,r)};function no(e,t){return so(Oe(so(e/t))*t)}function ui(e,t){return so(Jt(
so(e/t))*t)}function au(e,t){return so($t(so(e/t))*t)}function Oe(e,t=0){if(uu(e))return e;let o=10**t,r=e*o*(1+Number.EPSILON);return ot(r)/o}var Bn=new Map;function cu(e){return((""+e).split(".")[1]||
"").length}function xr(e,t,o,r){let i=[],s=r.map(cu);for(let l=t;l<o;l++){let a=rt(l),u=Oe(Bo(e,l),a);for(let p=0;p<r.length;p++){let d=e==10?+`${r[p]}e${l}`:r[p]*u,b=(l>=0?0:a)+(l>=s[p]?0:s[p]),_=e==
10?d:Oe(d,b);i.push(_),Bn.set(_,b)}}return i}var Sr={},Qs=[],qo=[null,null],Hn=Array.isArray,uu=Number.isInteger,If=e=>e===void 0;function Lc(e){return typeof e=="string"}function mi(e){let t=!1;if(e!=
null){let o=e.constructor;t=o==null||o==Object}return t}function $f(e){return e!=null&&typeof e=="object"}var Hf=Object.getPrototypeOf(Uint8Array),mu="__proto__";function Uo(e,t=mi){let o;if(Hn(e)){let r=e.
find(i=>i!=null);if(Hn(r)||t(r)){o=Array(e.length);for(let i=0;i<e.length;i++)o[i]=Uo(e[i],t)}else o=e.slice()}else if(e instanceof Hf)o=e.slice();else if(t(e)){o={};for(let r in e)r!=mu&&(o[r]=Uo(e[r],
t))}else o=e;return o}function et(e){let t=arguments;for(let o=1;o<t.length;o++){let r=t[o];for(let i in r)i!=mu&&(mi(e[i])?et(e[i],Uo(r[i])):e[i]=Uo(r[i]))}return e}var Bf=0,qf=1,Uf=2;function Gf(e,t,o){
for(let r=0,i,s=-1;r<t.length;r++){let l=t[r];if(l>s){for(i=l-1;i>=0&&e[i]==null;)e[i--]=null;for(i=l+1;i<o&&e[i]==null;)e[s=i++]=null}}}function Wf(e,t){if(Qf(e)){let l=e[0].slice();for(let a=1;a<e.length;a++)
l.push(...e[a].slice(1));return jf(l[0])||(l=zf(l)),l}let o=new Set;for(let l=0;l<e.length;l++){let u=e[l][0],p=u.length;for(let d=0;d<p;d++)o.add(u[d])}let r=[Array.from(o).sort((l,a)=>l-a)],i=r[0].length,
s=new Map;for(let l=0;l<i;l++)s.set(r[0][l],l);for(let l=0;l<e.length;l++){let a=e[l],u=a[0];for(let p=1;p<a.length;p++){let d=a[p],b=Array(i).fill(void 0),_=t?t[l][p]:qf,h=[];for(let k=0;k<d.length;k++){
let V=d[k],P=s.get(u[k]);V===null?_!=Bf&&(b[P]=V,_==Uf&&h.push(P)):b[P]=V}Gf(b,h,i),r.push(b)}}return r}var Kf=typeof queueMicrotask>"u"?e=>Promise.resolve().then(e):queueMicrotask;function zf(e){let t=e[0],
o=t.length,r=Array(o);for(let s=0;s<r.length;s++)r[s]=s;r.sort((s,l)=>t[s]-t[l]);let i=[];for(let s=0;s<e.length;s++){let l=e[s],a=Array(o);for(let u=0;u<o;u++)a[u]=l[r[u]];i.push(a)}return i}function Qf(e){
let t=e[0][0],o=t.length;for(let r=1;r<e.length;r++){let i=e[r][0];if(i.length!=o)return!1;if(i!=t){for(let s=0;s<o;s++)if(i[s]!=t[s])return!1}}return!0}function jf(e,t=100){let o=e.length;if(o<=1)return!0;
let r=0,i=o-1;for(;r<=i&&e[r]==null;)r++;for(;i>=r&&e[i]==null;)i--;if(i<=r)return!0;let s=Tt(1,$t((i-r+1)/t));for(let l=e[r],a=r+s;a<=i;a+=s){let u=e[a];if(u!=null){if(u<=l)return!1;l=u}}return!0}var pu=[
"January","February","March","April","May","June","July","August","September","October","November","December"],du=["Sunday","Monday","Tuesday","Wednesday","Thursday","Friday","Saturday"];function fu(e){
return e.slice(0,3)}var Yf=du.map(fu),Jf=pu.map(fu),Zf={MMMM:pu,MMM:Jf,WWWW:du,WWW:Yf};function br(e){return(e<10?"0":"")+e}function Xf(e){return(e<10?"00":e<100?"0":"")+e}var eg={YYYY:e=>e.getFullYear(),
YY:e=>(e.getFullYear()+"").slice(2),MMMM:(e,t)=>t.MMMM[e.getMonth()],MMM:(e,t)=>t.MMM[e.getMonth()],MM:e=>br(e.getMonth()+1),M:e=>e.getMonth()+1,DD:e=>br(e.getDate()),D:e=>e.getDate(),WWWW:(e,t)=>t.WWWW[e.
getDay()],WWW:(e,t)=>t.WWW[e.getDay()],HH:e=>br(e.getHours()),H:e=>e.getHours(),h:e=>{let t=e.getHours();return t==0?12:t>12?t-12:t},AA:e=>e.getHours()>=12?"PM":"AM",aa:e=>e.getHours()>=12?"pm":"am",a:e=>e.
getHours()>=12?"p":"a",mm:e=>br(e.getMinutes()),m:e=>e.getMinutes(),ss:e=>br(e.getSeconds()),s:e=>e.getSeconds(),fff:e=>Xf(e.getMilliseconds())};function js(e,t){t=t||Zf;let o=[],r=/\{([a-z]+)\}|[^{]+/gi,
i;for(;i=r.exec(e);)o.push(i[0][0]=="{"?eg[i[1]]:i[0]);return s=>{let l="";for(let a=0;a<o.length;a++)l+=typeof o[a]=="string"?o[a]:o[a](s,t);return l}}var tg=new Intl.DateTimeFormat().resolvedOptions().
timeZone;function ng(e,t){let o;return t=="UTC"||t=="Etc/UTC"?o=new Date(+e+e.getTimezoneOffset()*6e4):t==tg?o=e:(o=new Date(e.toLocaleString("en-US",{timeZone:t})),o.setMilliseconds(e.getMilliseconds())),
o}var gu=e=>e%1==0,li=[1,2,2.5,5],og=xr(10,-32,0,li),hu=xr(10,0,32,li),rg=hu.filter(gu),oo=og.concat(hu),Ys=`
`,bu="{YYYY}",Dc=Ys+bu,_u="{M}/{D}",vr=Ys+_u,ni=vr+"/{YY}",yu="{aa}",ig="{h}:{mm}",$o=ig+yu,Fc=Ys+$o,Oc=":{ss}",Re=null;function vu(e){let t=e*1e3,o=t*60,r=o*60,i=r*24,s=i*30,l=i*365,u=(e==1?xr(10,0,3,
li).filter(gu):xr(10,-3,0,li)).concat([t,t*5,t*10,t*15,t*30,o,o*5,o*10,o*15,o*30,r,r*2,r*3,r*4,r*6,r*8,r*12,i,i*2,i*3,i*4,i*5,i*6,i*7,i*8,i*9,i*10,i*15,s,s*2,s*3,s*4,s*6,l,l*2,l*5,l*10,l*25,l*50,l*100]),
p=[[l,bu,Re,Re,Re,Re,Re,Re,1],[i*28,"{MMM}",Dc,Re,Re,Re,Re,Re,1],[i,_u,Dc,Re,Re,Re,Re,Re,1],[r,"{h}"+yu,ni,Re,vr,Re,Re,Re,1],[o,$o,ni,Re,vr,Re,Re,Re,1],[t,Oc,ni+" "+$o,Re,vr+" "+$o,Re,Fc,Re,1],[e,Oc+"\
.{fff}",ni+" "+$o,Re,vr+" "+$o,Re,Fc,Re,1]];function d(b){return(_,h,k,V,P,A)=>{let x=[],M=P>=l,T=P>=s&&P<l,z=b(k),I=Oe(z*e,3),le=As(z.getFullYear(),M?0:z.getMonth(),T||M?1:z.getDate()),te=Oe(le*e,3);
if(T||M){let K=T?P/s:0,q=M?P/l:0,L=I==te?I:Oe(As(le.getFullYear()+q,le.getMonth()+K,1)*e,3),Q=new Date(ot(L/e)),O=Q.getFullYear(),ne=Q.getMonth();for(let ee=0;L<=V;ee++){let Se=As(O+q*ee,ne+K*ee,1),Z=Se-
b(Oe(Se*e,3));L=Oe((+Se+Z)*e,3),L<=V&&x.push(L)}}else{let K=P>=i?i:P,q=$t(k)-$t(I),L=te+q+ui(I-te,K);x.push(L);let Q=b(L),O=Q.getHours()+Q.getMinutes()/o+Q.getSeconds()/r,ne=P/r,ee=_.axes[h]._space,Se=A/
ee;for(;L=Oe(L+P,e==1?0:3),!(L>V);)if(ne>1){let Z=$t(Oe(O+ne,6))%24,xe=b(L).getHours()-Z;xe>1&&(xe=-1),L-=xe*r,O=(O+ne)%24;let Me=x[x.length-1];Oe((L-Me)/P,3)*Se>=.7&&x.push(L)}else x.push(L)}return x}}
return[u,p,d]}var[sg,lg,ag]=vu(1),[cg,ug,mg]=vu(.001);xr(2,-53,53,[1]);function Ic(e,t){return e.map(o=>o.map((r,i)=>i==0||i==8||r==null?r:t(i==1||o[8]==0?r:o[1]+r)))}function $c(e,t){return(o,r,i,s,l)=>{
let a=t.find(k=>l>=k[0])||t[t.length-1],u,p,d,b,_,h;return r.map(k=>{let V=e(k),P=V.getFullYear(),A=V.getMonth(),x=V.getDate(),M=V.getHours(),T=V.getMinutes(),z=V.getSeconds(),I=P!=u&&a[2]||A!=p&&a[3]||
x!=d&&a[4]||M!=b&&a[5]||T!=_&&a[6]||z!=h&&a[7]||a[1];return u=P,p=A,d=x,b=M,_=T,h=z,I(V)})}}function pg(e,t){let o=js(t);return(r,i,s,l,a)=>i.map(u=>o(e(u)))}function As(e,t,o){return new Date(e,t,o)}
function Hc(e,t){return t(e)}var dg="{YYYY}-{MM}-{DD} {h}:{mm}{aa}";function Bc(e,t){return(o,r,i,s)=>s==null?Us:t(e(r))}function fg(e,t){let o=e.series[t];return o.width?o.stroke(e,t):o.points.width?
o.points.stroke(e,t):null}function gg(e,t){return e.series[t].fill(e,t)}var hg={show:!0,live:!0,isolate:!1,mount:Df,markers:{show:!0,width:2,stroke:fg,fill:gg,dash:"solid"},idx:null,idxs:null,values:[]};
function bg(e,t){let o=e.cursor.points,r=Yt(),i=o.size(e,t);Ue(r,_r,i),Ue(r,yr,i);let s=i/-2;Ue(r,"marginLeft",s),Ue(r,"marginTop",s);let l=o.width(e,t,i);return l&&Ue(r,"borderWidth",l),r}function _g(e,t){
let o=e.series[t].points;return o._fill||o._stroke}function yg(e,t){let o=e.series[t].points;return o._stroke||o._fill}function vg(e,t){return e.series[t].points.size}var Vs=[0,0];function wg(e,t,o){return Vs[0]=
t,Vs[1]=o,Vs}function oi(e,t,o,r=!0){return i=>{i.button==0&&(!r||i.target==t)&&o(i)}}function Es(e,t,o,r=!0){return i=>{(!r||i.target==t)&&o(i)}}var Sg={show:!0,x:!0,y:!0,lock:!1,move:wg,points:{one:!1,
show:bg,size:vg,width:0,stroke:yg,fill:_g},bind:{mousedown:oi,mouseup:oi,click:oi,dblclick:oi,mousemove:Es,mouseleave:Es,mouseenter:Es},drag:{setScale:!0,x:!0,y:!1,dist:0,uni:null,click:(e,t)=>{t.stopPropagation(),
t.stopImmediatePropagation()},_x:!1,_y:!1},focus:{dist:(e,t,o,r,i)=>r-i,prox:-1,bias:0},hover:{skip:[void 0],prox:null,bias:0},left:-10,top:-10,idx:null,dataIdx:null,idxs:null,event:null},wu={show:!0,
stroke:"rgba(0,0,0,0.07)",width:2},Js=et({},wu,{filter:lu}),Su=et({},Js,{size:10}),xu=et({},wu,{show:!1}),Zs='12px system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", Arial, "Noto Sans", s\
ans-serif, "Apple Color Emoji", "Segoe UI Emoji", "Segoe UI Symbol", "Noto Color Emoji"',Nu="bold "+Zs,ku=1.5,qc={show:!0,scale:"x",stroke:qs,space:50,gap:5,alignTo:1,size:50,labelGap:0,labelSize:30,labelFont:Nu,
side:2,grid:Js,ticks:Su,border:xu,font:Zs,lineGap:ku,rotate:0},xg="Value",Ng="Time",Uc={show:!0,scale:"x",auto:!1,sorted:1,min:Fe,max:-Fe,idxs:[]};function kg(e,t,o,r,i){return t.map(s=>s==null?"":zs(
s))}function Tg(e,t,o,r,i,s,l){let a=[],u=Bn.get(i)||0;o=l?o:Oe(ui(o,i),u);for(let p=o;p<=r;p=Oe(p+i,u))a.push(Object.is(p,-0)?0:p);return a}function Os(e,t,o,r,i,s,l){let a=[],u=e.scales[e.axes[t].scale].
log,p=u==10?An:ru,d=$t(p(o));i=Bo(u,d),u==10&&(i=oo[sn(i,oo)]);let b=o,_=i*u;u==10&&(_=oo[sn(_,oo)]);do a.push(b),b=b+i,u==10&&!Bn.has(b)&&(b=Oe(b,Bn.get(i))),b>=_&&(i=b,_=i*u,u==10&&(_=oo[sn(_,oo)]));while(b<=
r);return a}function Cg(e,t,o,r,i,s,l){let u=e.scales[e.axes[t].scale].asinh,p=r>u?Os(e,t,Tt(u,o),r,i):[u],d=r>=0&&o<=0?[0]:[];return(o<-u?Os(e,t,Tt(u,-r),-o,i):[u]).reverse().map(_=>-_).concat(d,p)}var Tu=/./,
Pg=/[12357]/,Ag=/[125]/,Gc=/1/,Is=(e,t,o,r)=>e.map((i,s)=>t==4&&i==0||s%r==0&&o.test(i.toExponential()[i<0?1:0])?i:null);function Vg(e,t,o,r,i){let s=e.axes[o],l=s.scale,a=e.scales[l],u=e.valToPos,p=s.
_space,d=u(10,l),b=u(9,l)-d>=p?Tu:u(7,l)-d>=p?Pg:u(5,l)-d>=p?Ag:Gc;if(b==Gc){let _=rt(u(1,l)-d);if(_<p)return Is(t.slice().reverse(),a.distr,b,Jt(p/_)).reverse()}return Is(t,a.distr,b,1)}function Eg(e,t,o,r,i){
let s=e.axes[o],l=s.scale,a=s._space,u=e.valToPos,p=rt(u(1,l)-u(2,l));return p<a?Is(t.slice().reverse(),3,Tu,Jt(a/p)).reverse():t}function Rg(e,t,o,r){return r==null?Us:t==null?"":zs(t)}var Wc={show:!0,
scale:"y",stroke:qs,space:30,gap:5,alignTo:1,size:50,labelGap:0,labelSize:30,labelFont:Nu,side:3,grid:Js,ticks:Su,border:xu,font:Zs,lineGap:ku,rotate:0};function Mg(e,t){let o=3+(e||1)*2;return Oe(o*t,
3)}function Lg(e,t){let{scale:o,idxs:r}=e.series[0],i=e._data[0],s=e.valToPos(i[r[0]],o,!0),l=e.valToPos(i[r[1]],o,!0),a=rt(l-s),u=e.series[t],p=a/(u.points.space*Ae);return r[1]-r[0]<=p}var Kc={scale:null,
auto:!0,sorted:0,min:Fe,max:-Fe},Cu=(e,t,o,r,i)=>i,zc={show:!0,auto:!0,sorted:0,gaps:Cu,alpha:1,facets:[et({},Kc,{scale:"x"}),et({},Kc,{scale:"y"})]},Qc={scale:"y",auto:!0,sorted:0,show:!0,spanGaps:!1,
gaps:Cu,alpha:1,points:{show:Lg,filter:null},values:null,min:Fe,max:-Fe,idxs:[],path:null,clip:null};function Dg(e,t,o,r,i){return o/10}var Pu={time:!0,auto:!0,distr:1,log:10,asinh:1,min:null,max:null,
dir:1,ori:0},Fg=et({},Pu,{time:!1,ori:1}),jc={};function Au(e,t){let o=jc[e];return o||(o={key:e,plots:[],sub(r){o.plots.push(r)},unsub(r){o.plots=o.plots.filter(i=>i!=r)},pub(r,i,s,l,a,u,p){for(let d=0;d<
o.plots.length;d++)o.plots[d]!=i&&o.plots[d].pub(r,i,s,l,a,u,p)}},e!=null&&(jc[e]=o)),o}var Go=1,$s=2;function lo(e,t,o){let r=e.mode,i=e.series[t],s=r==2?e._data[t]:e._data,l=e.scales,a=e.bbox,u=s[0],
p=r==2?s[1]:s[t],d=r==2?l[i.facets[0].scale]:l[e.series[0].scale],b=r==2?l[i.facets[1].scale]:l[i.scale],_=a.left,h=a.top,k=a.width,V=a.height,P=e.valToPosH,A=e.valToPosV;return d.ori==0?o(i,u,p,d,b,P,
A,_,h,k,V,di,Ko,gi,Eu,Mu):o(i,u,p,d,b,A,P,h,_,V,k,fi,zo,tl,Ru,Lu)}function Xs(e,t){let o=0,r=0,i=ke(e.bands,Qs);for(let s=0;s<i.length;s++){let l=i[s];l.series[0]==t?o=l.dir:l.series[1]==t&&(l.dir==1?
r|=1:r|=2)}return[o,r==1?-1:r==2?1:r==3?2:0]}function Og(e,t,o,r,i){let s=e.mode,l=e.series[t],a=s==2?l.facets[1].scale:l.scale,u=e.scales[a];return i==-1?u.min:i==1?u.max:u.distr==3?u.dir==1?u.min:u.
max:0}function Vn(e,t,o,r,i,s){return lo(e,t,(l,a,u,p,d,b,_,h,k,V,P)=>{let A=l.pxRound,x=p.dir*(p.ori==0?1:-1),M=p.ori==0?Ko:zo,T,z;x==1?(T=o,z=r):(T=r,z=o);let I=A(b(a[T],p,V,h)),le=A(_(u[T],d,P,k)),
te=A(b(a[z],p,V,h)),K=A(_(s==1?d.max:d.min,d,P,k)),q=new Path2D(i);return M(q,te,K),M(q,I,K),M(q,I,le),q})}function pi(e,t,o,r,i,s){let l=null;if(e.length>0){l=new Path2D;let a=t==0?gi:tl,u=o;for(let b=0;b<
e.length;b++){let _=e[b];if(_[1]>_[0]){let h=_[0]-u;h>0&&a(l,u,r,h,r+s),u=_[1]}}let p=o+i-u,d=10;p>0&&a(l,u,r-d/2,p,r+s+d)}return l}function Ig(e,t,o){let r=e[e.length-1];r&&r[0]==t?r[1]=o:e.push([t,o])}
function el(e,t,o,r,i,s,l){let a=[],u=e.length;for(let p=i==1?o:r;p>=o&&p<=r;p+=i)if(t[p]===null){let b=p,_=p;if(i==1)for(;++p<=r&&t[p]===null;)_=p;else for(;--p>=o&&t[p]===null;)_=p;let h=s(e[b]),k=_==
b?h:s(e[_]),V=b-i;h=l<=0&&V>=0&&V<u?s(e[V]):h;let A=_+i;k=l>=0&&A>=0&&A<u?s(e[A]):k,k>=h&&a.push([h,k])}return a}function Yc(e){return e==0?su:e==1?ot:t=>no(t,e)}function Vu(e){let t=e==0?di:fi,o=e==0?
(i,s,l,a,u,p)=>{i.arcTo(s,l,a,u,p)}:(i,s,l,a,u,p)=>{i.arcTo(l,s,u,a,p)},r=e==0?(i,s,l,a,u)=>{i.rect(s,l,a,u)}:(i,s,l,a,u)=>{i.rect(l,s,u,a)};return(i,s,l,a,u,p=0,d=0)=>{p==0&&d==0?r(i,s,l,a,u):(p=ln(p,
a/2,u/2),d=ln(d,a/2,u/2),t(i,s+p,l),o(i,s+a,l,s+a,l+u,p),o(i,s+a,l+u,s,l+u,d),o(i,s,l+u,s,l,d),o(i,s,l,s+a,l,p),i.closePath())}}var di=(e,t,o)=>{e.moveTo(t,o)},fi=(e,t,o)=>{e.moveTo(o,t)},Ko=(e,t,o)=>{
e.lineTo(t,o)},zo=(e,t,o)=>{e.lineTo(o,t)},gi=Vu(0),tl=Vu(1),Eu=(e,t,o,r,i,s)=>{e.arc(t,o,r,i,s)},Ru=(e,t,o,r,i,s)=>{e.arc(o,t,r,i,s)},Mu=(e,t,o,r,i,s,l)=>{e.bezierCurveTo(t,o,r,i,s,l)},Lu=(e,t,o,r,i,s,l)=>{
e.bezierCurveTo(o,t,i,r,l,s)};function Du(e){return(t,o,r,i,s)=>lo(t,o,(l,a,u,p,d,b,_,h,k,V,P)=>{let{pxRound:A,points:x}=l,M,T;p.ori==0?(M=di,T=Eu):(M=fi,T=Ru);let z=Oe(x.width*Ae,3),I=(x.size-x.width)/
2*Ae,le=Oe(I*2,3),te=new Path2D,K=new Path2D,{left:q,top:L,width:Q,height:O}=t.bbox;gi(K,q-le,L-le,Q+le*2,O+le*2);let ne=ee=>{if(u[ee]!=null){let Se=A(b(a[ee],p,V,h)),Z=A(_(u[ee],d,P,k));M(te,Se+I,Z),
T(te,Se,Z,I,0,ri*2)}};if(s)s.forEach(ne);else for(let ee=r;ee<=i;ee++)ne(ee);return{stroke:z>0?te:null,fill:te,clip:K,flags:Go|$s}})}function Fu(e){return(t,o,r,i,s,l)=>{r!=i&&(s!=r&&l!=r&&e(t,o,r),s!=
i&&l!=i&&e(t,o,i),e(t,o,l))}}var $g=Fu(Ko),Hg=Fu(zo);function Ou(e){let t=ke(e?.alignGaps,0);return(o,r,i,s)=>lo(o,r,(l,a,u,p,d,b,_,h,k,V,P)=>{[i,s]=ai(u,i,s);let A=l.pxRound,x=O=>A(b(O,p,V,h)),M=O=>A(
_(O,d,P,k)),T,z;p.ori==0?(T=Ko,z=$g):(T=zo,z=Hg);let I=p.dir*(p.ori==0?1:-1),le={stroke:new Path2D,fill:null,clip:null,band:null,gaps:null,flags:Go},te=le.stroke,K=!1;if(s-i>=V*4){let O=Y=>o.posToVal(
Y,p.key,!0),ne=null,ee=null,Se,Z,Ct,Ge=x(a[I==1?i:s]),xe=x(a[i]),Me=x(a[s]),ye=O(I==1?xe+1:Me-1);for(let Y=I==1?i:s;Y>=i&&Y<=s;Y+=I){let tt=a[Y],We=(I==1?tt<ye:tt>ye)?Ge:x(tt),Ve=u[Y];We==Ge?Ve!=null?
(Z=Ve,ne==null?(T(te,We,M(Z)),Se=ne=ee=Z):Z<ne?ne=Z:Z>ee&&(ee=Z)):Ve===null&&(K=!0):(ne!=null&&z(te,Ge,M(ne),M(ee),M(Se),M(Z)),Ve!=null?(Z=Ve,T(te,We,M(Z)),ne=ee=Se=Z):(ne=ee=null,Ve===null&&(K=!0)),Ge=
We,ye=O(Ge+I))}ne!=null&&ne!=ee&&Ct!=Ge&&z(te,Ge,M(ne),M(ee),M(Se),M(Z))}else for(let O=I==1?i:s;O>=i&&O<=s;O+=I){let ne=u[O];ne===null?K=!0:ne!=null&&T(te,x(a[O]),M(ne))}let[L,Q]=Xs(o,r);if(l.fill!=null||
L!=0){let O=le.fill=new Path2D(te),ne=l.fillTo(o,r,l.min,l.max,L),ee=M(ne),Se=x(a[i]),Z=x(a[s]);I==-1&&([Z,Se]=[Se,Z]),T(O,Z,ee),T(O,Se,ee)}if(!l.spanGaps){let O=[];K&&O.push(...el(a,u,i,s,I,x,t)),le.
gaps=O=l.gaps(o,r,i,s,O),le.clip=pi(O,p.ori,h,k,V,P)}return Q!=0&&(le.band=Q==2?[Vn(o,r,i,s,te,-1),Vn(o,r,i,s,te,1)]:Vn(o,r,i,s,te,Q)),le})}function Bg(e){let t=ke(e.align,1),o=ke(e.ascDesc,!1),r=ke(e.
alignGaps,0),i=ke(e.extend,!1);return(s,l,a,u)=>lo(s,l,(p,d,b,_,h,k,V,P,A,x,M)=>{[a,u]=ai(b,a,u);let T=p.pxRound,{left:z,width:I}=s.bbox,le=xe=>T(k(xe,_,x,P)),te=xe=>T(V(xe,h,M,A)),K=_.ori==0?Ko:zo,q={
stroke:new Path2D,fill:null,clip:null,band:null,gaps:null,flags:Go},L=q.stroke,Q=_.dir*(_.ori==0?1:-1),O=te(b[Q==1?a:u]),ne=le(d[Q==1?a:u]),ee=ne,Se=ne;i&&t==-1&&(Se=z,K(L,Se,O)),K(L,ne,O);for(let xe=Q==
1?a:u;xe>=a&&xe<=u;xe+=Q){let Me=b[xe];if(Me==null)continue;let ye=le(d[xe]),Y=te(Me);t==1?K(L,ye,O):K(L,ee,Y),K(L,ye,Y),O=Y,ee=ye}let Z=ee;i&&t==1&&(Z=z+I,K(L,Z,O));let[Ct,Ge]=Xs(s,l);if(p.fill!=null||
Ct!=0){let xe=q.fill=new Path2D(L),Me=p.fillTo(s,l,p.min,p.max,Ct),ye=te(Me);K(xe,Z,ye),K(xe,Se,ye)}if(!p.spanGaps){let xe=[];xe.push(...el(d,b,a,u,Q,le,r));let Me=p.width*Ae/2,ye=o||t==1?Me:-Me,Y=o||
t==-1?-Me:Me;xe.forEach(tt=>{tt[0]+=ye,tt[1]+=Y}),q.gaps=xe=p.gaps(s,l,a,u,xe),q.clip=pi(xe,_.ori,P,A,x,M)}return Ge!=0&&(q.band=Ge==2?[Vn(s,l,a,u,L,-1),Vn(s,l,a,u,L,1)]:Vn(s,l,a,u,L,Ge)),q})}function Jc(e,t,o,r,i,s,l=Fe){
if(e.length>1){let a=null;for(let u=0,p=1/0;u<e.length;u++)if(t[u]!==void 0){if(a!=null){let d=rt(e[u]-e[a]);d<p&&(p=d,l=rt(o(e[u],r,i,s)-o(e[a],r,i,s)))}a=u}}return l}function qg(e){e=e||Sr;let t=ke(
e.size,[.6,Fe,1]),o=e.align||0,r=e.gap||0,i=e.radius;i=i==null?[0,0]:typeof i=="number"?[i,0]:i;let s=we(i),l=1-t[0],a=ke(t[1],Fe),u=ke(t[2],1),p=ke(e.disp,Sr),d=ke(e.each,h=>{}),{fill:b,stroke:_}=p;return(h,k,V,P)=>lo(
h,k,(A,x,M,T,z,I,le,te,K,q,L)=>{let Q=A.pxRound,O=o,ne=r*Ae,ee=a*Ae,Se=u*Ae,Z,Ct;T.ori==0?[Z,Ct]=s(h,k):[Ct,Z]=s(h,k);let Ge=T.dir*(T.ori==0?1:-1),xe=T.ori==0?gi:tl,Me=T.ori==0?d:(B,Ie,nt,go,Gn,un,Wn)=>{
d(B,Ie,nt,Gn,go,Wn,un)},ye=ke(h.bands,Qs).find(B=>B.series[0]==k),Y=ye!=null?ye.dir:0,tt=A.fillTo(h,k,A.min,A.max,Y),yt=Q(le(tt,z,L,K)),We,Ve,Xt,Et=q,ze=Q(A.width*Ae),cn=!1,yn=null,Bt=null,Rn=null,mo=null;
b!=null&&(ze==0||_!=null)&&(cn=!0,yn=b.values(h,k,V,P),Bt=new Map,new Set(yn).forEach(B=>{B!=null&&Bt.set(B,new Path2D)}),ze>0&&(Rn=_.values(h,k,V,P),mo=new Map,new Set(Rn).forEach(B=>{B!=null&&mo.set(
B,new Path2D)})));let{x0:po,size:Yo}=p;if(po!=null&&Yo!=null){O=1,x=po.values(h,k,V,P),po.unit==2&&(x=x.map(nt=>h.posToVal(te+nt*q,T.key,!0)));let B=Yo.values(h,k,V,P);Yo.unit==2?Ve=B[0]*q:Ve=I(B[0],T,
q,te)-I(0,T,q,te),Et=Jc(x,M,I,T,q,te,Et),Xt=Et-Ve+ne}else Et=Jc(x,M,I,T,q,te,Et),Xt=Et*l+ne,Ve=Et-Xt;Xt<1&&(Xt=0),ze>=Ve/2&&(ze=0),Xt<5&&(Q=su);let Cr=Xt>0,qn=Et-Xt-(Cr?ze:0);Ve=Q(Fs(qn,Se,ee)),We=(O==
0?Ve/2:O==Ge?0:Ve)-O*Ge*((O==0?ne/2:0)+(Cr?ze/2:0));let vt={stroke:null,fill:null,clip:null,band:null,gaps:null,flags:0},fo=cn?null:new Path2D,vn=null;if(ye!=null)vn=h.data[ye.series[1]];else{let{y0:B,
y1:Ie}=p;B!=null&&Ie!=null&&(M=Ie.values(h,k,V,P),vn=B.values(h,k,V,P))}let Un=Z*Ve,_e=Ct*Ve;for(let B=Ge==1?V:P;B>=V&&B<=P;B+=Ge){let Ie=M[B];if(Ie==null)continue;if(vn!=null){let Pt=vn[B]??0;if(Ie-Pt==
0)continue;yt=le(Pt,z,L,K)}let nt=T.distr!=2||p!=null?x[B]:B,go=I(nt,T,q,te),Gn=le(ke(Ie,tt),z,L,K),un=Q(go-We),Wn=Q(Tt(Gn,yt)),Rt=Q(ln(Gn,yt)),qt=Wn-Rt;if(Ie!=null){let Pt=Ie<0?_e:Un,en=Ie<0?Un:_e;cn?
(ze>0&&Rn[B]!=null&&xe(mo.get(Rn[B]),un,Rt+$t(ze/2),Ve,Tt(0,qt-ze),Pt,en),yn[B]!=null&&xe(Bt.get(yn[B]),un,Rt+$t(ze/2),Ve,Tt(0,qt-ze),Pt,en)):xe(fo,un,Rt+$t(ze/2),Ve,Tt(0,qt-ze),Pt,en),Me(h,k,B,un-ze/
2,Rt,Ve+ze,qt)}}return ze>0?vt.stroke=cn?mo:fo:cn||(vt._fill=A.width==0?A._fill:A._stroke??A._fill,vt.width=0),vt.fill=cn?Bt:fo,vt})}function Ug(e,t){let o=ke(t?.alignGaps,0);return(r,i,s,l)=>lo(r,i,(a,u,p,d,b,_,h,k,V,P,A)=>{
[s,l]=ai(p,s,l);let x=a.pxRound,M=Z=>x(_(Z,d,P,k)),T=Z=>x(h(Z,b,A,V)),z,I,le;d.ori==0?(z=di,le=Ko,I=Mu):(z=fi,le=zo,I=Lu);let te=d.dir*(d.ori==0?1:-1),K=M(u[te==1?s:l]),q=K,L=[],Q=[];for(let Z=te==1?s:
l;Z>=s&&Z<=l;Z+=te)if(p[Z]!=null){let Ge=u[Z],xe=M(Ge);L.push(q=xe),Q.push(T(p[Z]))}let O={stroke:e(L,Q,z,le,I,x),fill:null,clip:null,band:null,gaps:null,flags:Go},ne=O.stroke,[ee,Se]=Xs(r,i);if(a.fill!=
null||ee!=0){let Z=O.fill=new Path2D(ne),Ct=a.fillTo(r,i,a.min,a.max,ee),Ge=T(Ct);le(Z,q,Ge),le(Z,K,Ge)}if(!a.spanGaps){let Z=[];Z.push(...el(u,p,s,l,te,M,o)),O.gaps=Z=a.gaps(r,i,s,l,Z),O.clip=pi(Z,d.
ori,k,V,P,A)}return Se!=0&&(O.band=Se==2?[Vn(r,i,s,l,ne,-1),Vn(r,i,s,l,ne,1)]:Vn(r,i,s,l,ne,Se)),O})}function Gg(e){return Ug(Wg,e)}function Wg(e,t,o,r,i,s){let l=e.length;if(l<2)return null;let a=new Path2D;
if(o(a,e[0],t[0]),l==2)r(a,e[1],t[1]);else{let u=Array(l),p=Array(l-1),d=Array(l-1),b=Array(l-1);for(let _=0;_<l-1;_++)d[_]=t[_+1]-t[_],b[_]=e[_+1]-e[_],p[_]=d[_]/b[_];u[0]=p[0];for(let _=1;_<l-1;_++)
p[_]===0||p[_-1]===0||p[_-1]>0!=p[_]>0?u[_]=0:(u[_]=3*(b[_-1]+b[_])/((2*b[_]+b[_-1])/p[_-1]+(b[_]+2*b[_-1])/p[_]),isFinite(u[_])||(u[_]=0));u[l-1]=p[l-2];for(let _=0;_<l-1;_++)i(a,e[_]+b[_]/3,t[_]+u[_]*
b[_]/3,e[_+1]-b[_]/3,t[_+1]-u[_+1]*b[_]/3,e[_+1],t[_+1])}return a}var Hs=new Set;function Zc(){for(let e of Hs)e.syncRect(!0)}Wo&&(io(kf,Ho,Zc),io(Tf,Ho,Zc,!0),io(ii,Ho,()=>{ht.pxRatio=Ae}));var Kg=Ou(),
zg=Du();function Xc(e,t,o,r){return(r?[e[0],e[1]].concat(e.slice(2)):[e[0]].concat(e.slice(1))).map((s,l)=>Bs(s,l,t,o))}function Qg(e,t){return e.map((o,r)=>r==0?{}:et({},t,o))}function Bs(e,t,o,r){return et(
{},t==0?o:r,e)}function Iu(e,t,o){return t==null?qo:[t,o]}var jg=Iu;function Yg(e,t,o){return t==null?qo:si(t,o,Ks,!0)}function $u(e,t,o,r){return t==null?qo:ci(t,o,e.scales[r].log,!1)}var Jg=$u;function Hu(e,t,o,r){
return t==null?qo:Ws(t,o,e.scales[r].log,!1)}var Zg=Hu;function Xg(e,t,o,r,i){let s=Tt(Ec(e),Ec(t)),l=t-e,a=sn(i/r*l,o);do{let u=o[a],p=r*u/l;if(p>=i&&s+(u<5?Bn.get(u):0)<=17)return[u,p]}while(++a<o.length);
return[0,0]}function eu(e){let t,o;return e=e.replace(/(\d+)px/,(r,i)=>(t=ot((o=+i)*Ae))+"px"),[e,t,o]}function eh(e){e.show&&[e.font,e.labelFont].forEach(t=>{let o=Oe(t[2]*Ae,1);t[0]=t[0].replace(/[0-9.]+px/,
o+"px"),t[1]=o})}function ht(e,t,o){let r={mode:ke(e.mode,1)},i=r.mode;function s(c,m,f,g){let y=m.valToPct(c);return g+f*(m.dir==-1?1-y:y)}function l(c,m,f,g){let y=m.valToPct(c);return g+f*(m.dir==-1?
y:1-y)}function a(c,m,f,g){return m.ori==0?s(c,m,f,g):l(c,m,f,g)}r.valToPosH=s,r.valToPosV=l;let u=!1;r.status=0;let p=r.root=Yt(lf);if(e.id!=null&&(p.id=e.id),It(p,e.class),e.title){let c=Yt(uf,p);c.
textContent=e.title}let d=rn("canvas"),b=r.ctx=d.getContext("2d"),_=Yt(mf,p);io("click",_,c=>{c.target===k&&($e!=To||Ke!=Co)&&pt.click(r,c)},!0);let h=r.under=Yt(pf,_);_.appendChild(d);let k=r.over=Yt(
df,_);e=Uo(e);let V=+ke(e.pxAlign,1),P=Yc(V);(e.plugins||[]).forEach(c=>{c.opts&&(e=c.opts(r,e)||e)});let A=e.ms||.001,x=r.series=i==1?Xc(e.series||[],Uc,Qc,!1):Qg(e.series||[null],zc),M=r.axes=Xc(e.axes||
[],qc,Wc,!0),T=r.scales={},z=r.bands=e.bands||[];z.forEach(c=>{c.fill=we(c.fill||null),c.dir=ke(c.dir,-1)});let I=i==2?x[1].facets[0].scale:x[0].scale,le={axes:Rp,series:Cp},te=(e.drawOrder||["axes","\
series"]).map(c=>le[c]);function K(c){let m=c.distr==3?f=>An(f>0?f:c.clamp(r,f,c.min,c.max,c.key)):c.distr==4?f=>Ps(f,c.asinh):c.distr==100?f=>c.fwd(f):f=>f;return f=>{let g=m(f),{_min:y,_max:w}=c,C=w-
y;return(g-y)/C}}function q(c){let m=T[c];if(m==null){let f=(e.scales||Sr)[c]||Sr;if(f.from!=null){q(f.from);let g=et({},T[f.from],f,{key:c});g.valToPct=K(g),T[c]=g}else{m=T[c]=et({},c==I?Pu:Fg,f),m.key=
c;let g=m.time,y=m.range,w=Hn(y);if((c!=I||i==2&&!g)&&(w&&(y[0]==null||y[1]==null)&&(y={min:y[0]==null?Pc:{mode:1,hard:y[0],soft:y[0]},max:y[1]==null?Pc:{mode:1,hard:y[1],soft:y[1]}},w=!1),!w&&mi(y))){
let C=y;y=(E,D,$)=>D==null?qo:si(D,$,C)}m.range=we(y||(g?jg:c==I?m.distr==3?Jg:m.distr==4?Zg:Iu:m.distr==3?$u:m.distr==4?Hu:Yg)),m.auto=we(w?!1:m.auto),m.clamp=we(m.clamp||Dg),m._min=m._max=null,m.valToPct=
K(m)}}}q("x"),q("y"),i==1&&x.forEach(c=>{q(c.scale)}),M.forEach(c=>{q(c.scale)});for(let c in e.scales)q(c);let L=T[I],Q=L.distr,O,ne;L.ori==0?(It(p,af),O=s,ne=l):(It(p,cf),O=l,ne=s);let ee={};for(let c in T){
let m=T[c];(m.min!=null||m.max!=null)&&(ee[c]={min:m.min,max:m.max},m.min=m.max=null)}let Se=e.tzDate||(c=>new Date(ot(c/A))),Z=e.fmtDate||js,Ct=A==1?ag(Se):mg(Se),Ge=$c(Se,Ic(A==1?lg:ug,Z)),xe=Bc(Se,
Hc(dg,Z)),Me=[],ye=r.legend=et({},hg,e.legend),Y=r.cursor=et({},Sg,{drag:{y:i==2}},e.cursor),tt=ye.show,yt=Y.show,We=ye.markers;ye.idxs=Me,We.width=we(We.width),We.dash=we(We.dash),We.stroke=we(We.stroke),
We.fill=we(We.fill);let Ve,Xt,Et,ze=[],cn=[],yn,Bt=!1,Rn={};if(ye.live){let c=x[1]?x[1].values:null;Bt=c!=null,yn=Bt?c(r,1,0):{_:0};for(let m in yn)Rn[m]=Us}if(tt)if(Ve=rn("table",yf,p),Et=rn("tbody",
null,Ve),ye.mount(r,Ve),Bt){Xt=rn("thead",null,Ve,Et);let c=rn("tr",null,Xt);rn("th",null,c);for(var mo in yn)rn("th",gc,c).textContent=mo}else It(Ve,wf),ye.live&&It(Ve,vf);let po={show:!0},Yo={show:!1};
function Cr(c,m){if(m==0&&(Bt||!ye.live||i==2))return qo;let f=[],g=rn("tr",Sf,Et,Et.childNodes[m]);It(g,c.class),c.show||It(g,ro);let y=rn("th",null,g);if(We.show){let E=Yt(xf,y);if(m>0){let D=We.width(
r,m);D&&(E.style.border=D+"px "+We.dash(r,m)+" "+We.stroke(r,m)),E.style.background=We.fill(r,m)}}let w=Yt(gc,y);c.label instanceof HTMLElement?w.appendChild(c.label):w.textContent=c.label,m>0&&(We.show||
(w.style.color=c.width>0?We.stroke(r,m):We.fill(r,m)),vt("click",y,E=>{if(Y._lock)return;zn(E);let D=x.indexOf(c);if((E.ctrlKey||E.metaKey)!=ye.isolate){let $=x.some((H,U)=>U>0&&U!=D&&H.show);x.forEach(
(H,U)=>{U>0&&pn(U,$?U==D?po:Yo:po,!0,Xe.setSeries)})}else pn(D,{show:!c.show},!0,Xe.setSeries)},!1),bo&&vt(yc,y,E=>{Y._lock||(zn(E),pn(x.indexOf(c),Ao,!0,Xe.setSeries))},!1));for(var C in yn){let E=rn(
"td",Nf,g);E.textContent="--",f.push(E)}return[g,f]}let qn=new Map;function vt(c,m,f,g=!0){let y=qn.get(m)||{},w=Y.bind[c](r,m,f,g);w&&(io(c,m,y[c]=w),qn.set(m,y))}function fo(c,m,f){let g=qn.get(m)||
{};for(let y in g)(c==null||y==c)&&(Ds(y,m,g[y]),delete g[y]);c==null&&qn.delete(m)}let vn=0,Un=0,_e=0,B=0,Ie=0,nt=0,go=Ie,Gn=nt,un=_e,Wn=B,Rt=0,qt=0,Pt=0,en=0;r.bbox={};let Mi=!1,Pr=!1,ho=!1,Kn=!1,Ar=!1,
Ut=!1;function Li(c,m,f){(f||c!=r.width||m!=r.height)&&wl(c,m),So(!1),ho=!0,Pr=!0,xo()}function wl(c,m){r.width=vn=_e=c,r.height=Un=B=m,Ie=nt=0,vp(),wp();let f=r.bbox;Rt=f.left=no(Ie*Ae,.5),qt=f.top=no(
nt*Ae,.5),Pt=f.width=no(_e*Ae,.5),en=f.height=no(B*Ae,.5)}let bp=3;function _p(){let c=!1,m=0;for(;!c;){m++;let f=Vp(m),g=Ep(m);c=m==bp||f&&g,c||(wl(r.width,r.height),Pr=!0)}}function yp({width:c,height:m}){
Li(c,m)}r.setSize=yp;function vp(){let c=!1,m=!1,f=!1,g=!1;M.forEach((y,w)=>{if(y.show&&y._show){let{side:C,_size:E}=y,D=C%2,$=y.label!=null?y.labelSize:0,H=E+$;H>0&&(D?(_e-=H,C==3?(Ie+=H,g=!0):f=!0):
(B-=H,C==0?(nt+=H,c=!0):m=!0))}}),Qn[0]=c,Qn[1]=f,Qn[2]=m,Qn[3]=g,_e-=Mn[1]+Mn[3],Ie+=Mn[3],B-=Mn[2]+Mn[0],nt+=Mn[0]}function wp(){let c=Ie+_e,m=nt+B,f=Ie,g=nt;function y(w,C){switch(w){case 1:return c+=
C,c-C;case 2:return m+=C,m-C;case 3:return f-=C,f+C;case 0:return g-=C,g+C}}M.forEach((w,C)=>{if(w.show&&w._show){let E=w.side;w._pos=y(E,w._size),w.label!=null&&(w._lpos=y(E,w.labelSize))}})}if(Y.dataIdx==
null){let c=Y.hover,m=c.skip=new Set(c.skip??[]);m.add(void 0);let f=c.prox=we(c.prox),g=c.bias??=0;Y.dataIdx=(y,w,C,E)=>{if(w==0)return C;let D=C,$=f(y,w,C,E)??Fe,H=$>=0&&$<Fe,U=L.ori==0?_e:B,ue=Y.left,
Te=t[0],Ne=t[w];if(m.has(Ne[C])){D=null;let ve=null,se=null,J;if(g==0||g==-1)for(J=C;ve==null&&J-- >0;)m.has(Ne[J])||(ve=J);if(g==0||g==1)for(J=C;se==null&&J++<Ne.length;)m.has(Ne[J])||(se=J);if(ve!=null||
se!=null)if(H){let Be=ve==null?-1/0:O(Te[ve],L,U,0),je=se==null?1/0:O(Te[se],L,U,0),ut=ue-Be,Le=je-ue;ut<=Le?ut<=$&&(D=ve):Le<=$&&(D=se)}else D=se==null?ve:ve==null?se:C-ve<=se-C?ve:se}else H&&rt(ue-O(
Te[C],L,U,0))>$&&(D=null);return D}}let zn=c=>{Y.event=c};Y.idxs=Me,Y._lock=!1;let bt=Y.points;bt.show=we(bt.show),bt.size=we(bt.size),bt.stroke=we(bt.stroke),bt.width=we(bt.width),bt.fill=we(bt.fill);
let mn=r.focus=et({},e.focus||{alpha:.3},Y.focus),bo=mn.prox>=0,_o=bo&&bt.one,Gt=[],yo=[],vo=[];function Sl(c,m){let f=bt.show(r,m);if(f instanceof HTMLElement)return It(f,_f),It(f,c.class),_n(f,-10,-10,
_e,B),k.insertBefore(f,Gt[m]),f}function xl(c,m){if(i==1||m>0){let f=i==1&&T[c.scale].time,g=c.value;c.value=f?Lc(g)?Bc(Se,Hc(g,Z)):g||xe:g||Rg,c.label=c.label||(f?Ng:xg)}if(_o||m>0){c.width=c.width==
null?1:c.width,c.paths=c.paths||Kg||Ff,c.fillTo=we(c.fillTo||Og),c.pxAlign=+ke(c.pxAlign,V),c.pxRound=Yc(c.pxAlign),c.stroke=we(c.stroke||null),c.fill=we(c.fill||null),c._stroke=c._fill=c._paths=c._focus=
null;let f=Mg(Tt(1,c.width),1),g=c.points=et({},{size:f,width:Tt(1,f*.2),stroke:c.stroke,space:f*2,paths:zg,_stroke:null,_fill:null},c.points);g.show=we(g.show),g.filter=we(g.filter),g.fill=we(g.fill),
g.stroke=we(g.stroke),g.paths=we(g.paths),g.pxAlign=c.pxAlign}if(tt){let f=Cr(c,m);ze.splice(m,0,f[0]),cn.splice(m,0,f[1]),ye.values.push(null)}if(yt){Me.splice(m,0,null);let f=null;_o?m==0&&(f=Sl(c,m)):
m>0&&(f=Sl(c,m)),Gt.splice(m,0,f),yo.splice(m,0,0),vo.splice(m,0,0)}ct("addSeries",m)}function Sp(c,m){m=m??x.length,c=i==1?Bs(c,m,Uc,Qc):Bs(c,m,{},zc),x.splice(m,0,c),xl(x[m],m)}r.addSeries=Sp;function xp(c){
if(x.splice(c,1),tt){ye.values.splice(c,1),cn.splice(c,1);let m=ze.splice(c,1)[0];fo(null,m.firstChild),m.remove()}yt&&(Me.splice(c,1),Gt.splice(c,1)[0].remove(),yo.splice(c,1),vo.splice(c,1)),ct("del\
Series",c)}r.delSeries=xp;let Qn=[!1,!1,!1,!1];function Np(c,m){if(c._show=c.show,c.show){let f=c.side%2,g=T[c.scale];g==null&&(c.scale=f?x[1].scale:I,g=T[c.scale]);let y=g.time;c.size=we(c.size),c.space=
we(c.space),c.rotate=we(c.rotate),Hn(c.incrs)&&c.incrs.forEach(C=>{!Bn.has(C)&&Bn.set(C,cu(C))}),c.incrs=we(c.incrs||(g.distr==2?rg:y?A==1?sg:cg:oo)),c.splits=we(c.splits||(y&&g.distr==1?Ct:g.distr==3?
Os:g.distr==4?Cg:Tg)),c.stroke=we(c.stroke),c.grid.stroke=we(c.grid.stroke),c.ticks.stroke=we(c.ticks.stroke),c.border.stroke=we(c.border.stroke);let w=c.values;c.values=Hn(w)&&!Hn(w[0])?we(w):y?Hn(w)?
$c(Se,Ic(w,Z)):Lc(w)?pg(Se,w):w||Ge:w||kg,c.filter=we(c.filter||(g.distr>=3&&g.log==10?Vg:g.distr==3&&g.log==2?Eg:lu)),c.font=eu(c.font),c.labelFont=eu(c.labelFont),c._size=c.size(r,null,m,0),c._space=
c._rotate=c._incrs=c._found=c._splits=c._values=null,c._size>0&&(Qn[m]=!0,c._el=Yt(ff,_))}}function Jo(c,m,f,g){let[y,w,C,E]=f,D=m%2,$=0;return D==0&&(E||w)&&($=m==0&&!y||m==2&&!C?ot(qc.size/3):0),D==
1&&(y||C)&&($=m==1&&!w||m==3&&!E?ot(Wc.size/2):0),$}let Nl=r.padding=(e.padding||[Jo,Jo,Jo,Jo]).map(c=>we(ke(c,Jo))),Mn=r._padding=Nl.map((c,m)=>c(r,m,Qn,0)),mt,it=null,st=null,Vr=i==1?x[0].idxs:null,
tn=null,Zo=!1;function kl(c,m){if(t=c??[],r.data=r._data=t,i==2){mt=0;for(let f=1;f<x.length;f++)mt+=t[f][0].length}else{t.length==0&&(r.data=r._data=t=[[]]),tn=t[0],mt=tn.length;let f=t;if(Q==2){f=t.
slice();let g=f[0]=Array(mt);for(let y=0;y<mt;y++)g[y]=y}r._data=t=f}if(So(!0),ct("setData"),Q==2&&(ho=!0),m!==!1){let f=L;f.auto(r,Zo)?Di():Dn(I,f.min,f.max),Kn=Kn||Y.left>=0,Ut=!0,xo()}}r.setData=kl;
function Di(){Zo=!0;let c,m;i==1&&(mt>0?(it=Vr[0]=0,st=Vr[1]=mt-1,c=t[0][it],m=t[0][st],Q==2?(c=it,m=st):c==m&&(Q==3?[c,m]=ci(c,c,L.log,!1):Q==4?[c,m]=Ws(c,c,L.log,!1):L.time?m=c+ot(86400/A):[c,m]=si(
c,m,Ks,!0))):(it=Vr[0]=c=null,st=Vr[1]=m=null)),Dn(I,c,m)}let Er,wo,Fi,Oi,Ii,$i,Hi,Bi,qi,At;function Tl(c,m,f,g,y,w){c??=bc,f??=Qs,g??="butt",y??=bc,w??="round",c!=Er&&(b.strokeStyle=Er=c),y!=wo&&(b.fillStyle=
wo=y),m!=Fi&&(b.lineWidth=Fi=m),w!=Ii&&(b.lineJoin=Ii=w),g!=$i&&(b.lineCap=$i=g),f!=Oi&&b.setLineDash(Oi=f)}function Cl(c,m,f,g){m!=wo&&(b.fillStyle=wo=m),c!=Hi&&(b.font=Hi=c),f!=Bi&&(b.textAlign=Bi=f),
g!=qi&&(b.textBaseline=qi=g)}function Ui(c,m,f,g,y=0){if(g.length>0&&c.auto(r,Zo)&&(m==null||m.min==null)){let w=ke(it,0),C=ke(st,g.length-1),E=f.min==null?Vf(g,w,C,y,c.distr==3):[f.min,f.max];c.min=ln(
c.min,f.min=E[0]),c.max=Tt(c.max,f.max=E[1])}}let Pl={min:null,max:null};function kp(){for(let g in T){let y=T[g];ee[g]==null&&(y.min==null||ee[I]!=null&&y.auto(r,Zo))&&(ee[g]=Pl)}for(let g in T){let y=T[g];
ee[g]==null&&y.from!=null&&ee[y.from]!=null&&(ee[g]=Pl)}ee[I]!=null&&So(!0);let c={};for(let g in ee){let y=ee[g];if(y!=null){let w=c[g]=Uo(T[g],$f);if(y.min!=null)et(w,y);else if(g!=I||i==2)if(mt==0&&
w.from==null){let C=w.range(r,null,null,g);w.min=C[0],w.max=C[1]}else w.min=Fe,w.max=-Fe}}if(mt>0){x.forEach((g,y)=>{if(i==1){let w=g.scale,C=ee[w];if(C==null)return;let E=c[w];if(y==0){let D=E.range(
r,E.min,E.max,w);E.min=D[0],E.max=D[1],it=sn(E.min,t[0]),st=sn(E.max,t[0]),st-it>1&&(t[0][it]<E.min&&it++,t[0][st]>E.max&&st--),g.min=tn[it],g.max=tn[st]}else g.show&&g.auto&&Ui(E,C,g,t[y],g.sorted);g.
idxs[0]=it,g.idxs[1]=st}else if(y>0&&g.show&&g.auto){let[w,C]=g.facets,E=w.scale,D=C.scale,[$,H]=t[y],U=c[E],ue=c[D];U!=null&&Ui(U,ee[E],w,$,w.sorted),ue!=null&&Ui(ue,ee[D],C,H,C.sorted),g.min=C.min,g.
max=C.max}});for(let g in c){let y=c[g],w=ee[g];if(y.from==null&&(w==null||w.min==null)){let C=y.range(r,y.min==Fe?null:y.min,y.max==-Fe?null:y.max,g);y.min=C[0],y.max=C[1]}}}for(let g in c){let y=c[g];
if(y.from!=null){let w=c[y.from];if(w.min==null)y.min=y.max=null;else{let C=y.range(r,w.min,w.max,g);y.min=C[0],y.max=C[1]}}}let m={},f=!1;for(let g in c){let y=c[g],w=T[g];if(w.min!=y.min||w.max!=y.max){
w.min=y.min,w.max=y.max;let C=w.distr;w._min=C==3?An(w.min):C==4?Ps(w.min,w.asinh):C==100?w.fwd(w.min):w.min,w._max=C==3?An(w.max):C==4?Ps(w.max,w.asinh):C==100?w.fwd(w.max):w.max,m[g]=f=!0}}if(f){x.forEach(
(g,y)=>{i==2?y>0&&m.y&&(g._paths=null):m[g.scale]&&(g._paths=null)});for(let g in m)ho=!0,ct("setScale",g);yt&&Y.left>=0&&(Kn=Ut=!0)}for(let g in ee)ee[g]=null}function Tp(c){let m=Fs(it-1,0,mt-1),f=Fs(
st+1,0,mt-1);for(;c[m]==null&&m>0;)m--;for(;c[f]==null&&f<mt-1;)f++;return[m,f]}function Cp(){if(mt>0){let c=x.some(m=>m._focus)&&At!=mn.alpha;c&&(b.globalAlpha=At=mn.alpha),x.forEach((m,f)=>{if(f>0&&
m.show&&(Al(f,!1),Al(f,!0),m._paths==null)){let g=At;At!=m.alpha&&(b.globalAlpha=At=m.alpha);let y=i==2?[0,t[f][0].length-1]:Tp(t[f]);m._paths=m.paths(r,f,y[0],y[1]),At!=g&&(b.globalAlpha=At=g)}}),x.forEach(
(m,f)=>{if(f>0&&m.show){let g=At;At!=m.alpha&&(b.globalAlpha=At=m.alpha),m._paths!=null&&Vl(f,!1);{let y=m._paths!=null?m._paths.gaps:null,w=m.points.show(r,f,it,st,y),C=m.points.filter(r,f,w,y);(w||C)&&
(m.points._paths=m.points.paths(r,f,it,st,C),Vl(f,!0))}At!=g&&(b.globalAlpha=At=g),ct("drawSeries",f)}}),c&&(b.globalAlpha=At=1)}}function Al(c,m){let f=m?x[c].points:x[c];f._stroke=f.stroke(r,c),f._fill=
f.fill(r,c)}function Vl(c,m){let f=m?x[c].points:x[c],{stroke:g,fill:y,clip:w,flags:C,_stroke:E=f._stroke,_fill:D=f._fill,_width:$=f.width}=f._paths;$=Oe($*Ae,3);let H=null,U=$%2/2;m&&D==null&&(D=$>0?
"#fff":E);let ue=f.pxAlign==1&&U>0;if(ue&&b.translate(U,U),!m){let Te=Rt-$/2,Ne=qt-$/2,ve=Pt+$,se=en+$;H=new Path2D,H.rect(Te,Ne,ve,se)}m?Gi(E,$,f.dash,f.cap,D,g,y,C,w):Pp(c,E,$,f.dash,f.cap,D,g,y,C,H,
w),ue&&b.translate(-U,-U)}function Pp(c,m,f,g,y,w,C,E,D,$,H){let U=!1;D!=0&&z.forEach((ue,Te)=>{if(ue.series[0]==c){let Ne=x[ue.series[1]],ve=t[ue.series[1]],se=(Ne._paths||Sr).band;Hn(se)&&(se=ue.dir==
1?se[0]:se[1]);let J,Be=null;Ne.show&&se&&Rf(ve,it,st)?(Be=ue.fill(r,Te)||w,J=Ne._paths.clip):se=null,Gi(m,f,g,y,Be,C,E,D,$,H,J,se),U=!0}}),U||Gi(m,f,g,y,w,C,E,D,$,H)}let El=Go|$s;function Gi(c,m,f,g,y,w,C,E,D,$,H,U){
Tl(c,m,f,g,y),(D||$||U)&&(b.save(),D&&b.clip(D),$&&b.clip($)),U?(E&El)==El?(b.clip(U),H&&b.clip(H),Mr(y,C),Rr(c,w,m)):E&$s?(Mr(y,C),b.clip(U),Rr(c,w,m)):E&Go&&(b.save(),b.clip(U),H&&b.clip(H),Mr(y,C),
b.restore(),Rr(c,w,m)):(Mr(y,C),Rr(c,w,m)),(D||$||U)&&b.restore()}function Rr(c,m,f){f>0&&(m instanceof Map?m.forEach((g,y)=>{b.strokeStyle=Er=y,b.stroke(g)}):m!=null&&c&&b.stroke(m))}function Mr(c,m){
m instanceof Map?m.forEach((f,g)=>{b.fillStyle=wo=g,b.fill(f)}):m!=null&&c&&b.fill(m)}function Ap(c,m,f,g){let y=M[c],w;if(g<=0)w=[0,0];else{let C=y._space=y.space(r,c,m,f,g),E=y._incrs=y.incrs(r,c,m,
f,g,C);w=Xg(m,f,E,g,C)}return y._found=w}function Wi(c,m,f,g,y,w,C,E,D,$){let H=C%2/2;V==1&&b.translate(H,H),Tl(E,C,D,$,E),b.beginPath();let U,ue,Te,Ne,ve=y+(g==0||g==3?-w:w);f==0?(ue=y,Ne=ve):(U=y,Te=
ve);for(let se=0;se<c.length;se++)m[se]!=null&&(f==0?U=Te=c[se]:ue=Ne=c[se],b.moveTo(U,ue),b.lineTo(Te,Ne));b.stroke(),V==1&&b.translate(-H,-H)}function Vp(c){let m=!0;return M.forEach((f,g)=>{if(!f.show)
return;let y=T[f.scale];if(y.min==null){f._show&&(m=!1,f._show=!1,So(!1));return}else f._show||(m=!1,f._show=!0,So(!1));let w=f.side,C=w%2,{min:E,max:D}=y,[$,H]=Ap(g,E,D,C==0?_e:B);if(H==0)return;let U=y.
distr==2,ue=f._splits=f.splits(r,g,E,D,$,H,U),Te=y.distr==2?ue.map(J=>tn[J]):ue,Ne=y.distr==2?tn[ue[1]]-tn[ue[0]]:$,ve=f._values=f.values(r,f.filter(r,Te,g,H,Ne),g,H,Ne);f._rotate=w==2?f.rotate(r,ve,g,
H):0;let se=f._size;f._size=Jt(f.size(r,ve,g,c)),se!=null&&f._size!=se&&(m=!1)}),m}function Ep(c){let m=!0;return Nl.forEach((f,g)=>{let y=f(r,g,Qn,c);y!=Mn[g]&&(m=!1),Mn[g]=y}),m}function Rp(){for(let c=0;c<
M.length;c++){let m=M[c];if(!m.show||!m._show)continue;let f=m.side,g=f%2,y,w,C=m.stroke(r,c),E=f==0||f==3?-1:1,[D,$]=m._found;if(m.label!=null){let St=m.labelGap*E,Dt=ot((m._lpos+St)*Ae);Cl(m.labelFont[0],
C,"center",f==2?"top":hc),b.save(),g==1?(y=w=0,b.translate(Dt,ot(qt+en/2)),b.rotate((f==3?-ri:ri)/2)):(y=ot(Rt+Pt/2),w=Dt);let Jn=iu(m.label)?m.label(r,c,D,$):m.label;b.fillText(Jn,y,w),b.restore()}if($==
0)continue;let H=T[m.scale],U=g==0?Pt:en,ue=g==0?Rt:qt,Te=m._splits,Ne=H.distr==2?Te.map(St=>tn[St]):Te,ve=H.distr==2?tn[Te[1]]-tn[Te[0]]:D,se=m.ticks,J=m.border,Be=se.show?se.size:0,je=ot(Be*Ae),ut=ot(
(m.alignTo==2?m._size-Be-m.gap:m.gap)*Ae),Le=m._rotate*-ri/180,Ye=P(m._pos*Ae),Mt=(je+ut)*E,wt=Ye+Mt;w=g==0?wt:0,y=g==1?wt:0;let Wt=m.font[0],nn=m.align==1?Io:m.align==2?ks:Le>0?Io:Le<0?ks:g==0?"cente\
r":f==3?ks:Io,fn=Le||g==1?"middle":f==2?"top":hc;Cl(Wt,C,nn,fn);let Lt=m.font[1]*m.lineGap,Kt=Te.map(St=>P(a(St,H,U,ue))),on=m._values;for(let St=0;St<on.length;St++){let Dt=on[St];if(Dt!=null){g==0?y=
Kt[St]:w=Kt[St],Dt=""+Dt;let Jn=Dt.indexOf(`
`)==-1?[Dt]:Dt.split(/\n/gm);for(let xt=0;xt<Jn.length;xt++){let Yl=Jn[xt];Le?(b.save(),b.translate(y,w+xt*Lt),b.rotate(Le),b.fillText(Yl,0,0),b.restore()):b.fillText(Yl,y,w+xt*Lt)}}}se.show&&Wi(Kt,se.
filter(r,Ne,c,$,ve),g,f,Ye,je,Oe(se.width*Ae,3),se.stroke(r,c),se.dash,se.cap);let gn=m.grid;gn.show&&Wi(Kt,gn.filter(r,Ne,c,$,ve),g,g==0?2:1,g==0?qt:Rt,g==0?en:Pt,Oe(gn.width*Ae,3),gn.stroke(r,c),gn.
dash,gn.cap),J.show&&Wi([Ye],[1],g==0?1:0,g==0?1:2,g==1?qt:Rt,g==1?en:Pt,Oe(J.width*Ae,3),J.stroke(r,c),J.dash,J.cap)}ct("drawAxes")}function So(c){x.forEach((m,f)=>{f>0&&(m._paths=null,c&&(i==1?(m.min=
null,m.max=null):m.facets.forEach(g=>{g.min=null,g.max=null})))})}let Lr=!1,Ki=!1,Xo=[];function Mp(){Ki=!1;for(let c=0;c<Xo.length;c++)ct(...Xo[c]);Xo.length=0}function xo(){Lr||(Kf(Rl),Lr=!0)}function Lp(c,m=!1){
Lr=!0,Ki=m,c(r),Rl(),m&&Xo.length>0&&queueMicrotask(Mp)}r.batch=Lp;function Rl(){if(Mi&&(kp(),Mi=!1),ho&&(_p(),ho=!1),Pr){if(Ue(h,Io,Ie),Ue(h,"top",nt),Ue(h,_r,_e),Ue(h,yr,B),Ue(k,Io,Ie),Ue(k,"top",nt),
Ue(k,_r,_e),Ue(k,yr,B),Ue(_,_r,vn),Ue(_,yr,Un),d.width=ot(vn*Ae),d.height=ot(Un*Ae),M.forEach(({_el:c,_show:m,_size:f,_pos:g,side:y})=>{if(c!=null)if(m){let w=y===3||y===0?f:0,C=y%2==1;Ue(c,C?"left":"\
top",g-w),Ue(c,C?"width":"height",f),Ue(c,C?"top":"left",C?nt:Ie),Ue(c,C?"height":"width",C?B:_e),Ls(c,ro)}else It(c,ro)}),Er=wo=Fi=Ii=$i=Hi=Bi=qi=Oi=null,At=1,nr(!0),Ie!=go||nt!=Gn||_e!=un||B!=Wn){So(
!1);let c=_e/un,m=B/Wn;if(yt&&!Kn&&Y.left>=0){Y.left*=c,Y.top*=m,No&&_n(No,ot(Y.left),0,_e,B),ko&&_n(ko,0,ot(Y.top),_e,B);for(let f=0;f<Gt.length;f++){let g=Gt[f];g!=null&&(yo[f]*=c,vo[f]*=m,_n(g,Jt(yo[f]),
Jt(vo[f]),_e,B))}}if(He.show&&!Ar&&He.left>=0&&He.width>0){He.left*=c,He.width*=c,He.top*=m,He.height*=m;for(let f in Zi)Ue(Po,f,He[f])}go=Ie,Gn=nt,un=_e,Wn=B}ct("setSize"),Pr=!1}vn>0&&Un>0&&(b.clearRect(
0,0,d.width,d.height),ct("drawClear"),te.forEach(c=>c()),ct("draw")),He.show&&Ar&&(Dr(He),Ar=!1),yt&&Kn&&(Yn(null,!0,!1),Kn=!1),ye.show&&ye.live&&Ut&&(Yi(),Ut=!1),u||(u=!0,r.status=1,ct("ready")),Zo=!1,
Lr=!1}r.redraw=(c,m)=>{ho=m||!1,c!==!1?Dn(I,L.min,L.max):xo()};function zi(c,m){let f=T[c];if(f.from==null){if(mt==0){let g=f.range(r,m.min,m.max,c);m.min=g[0],m.max=g[1]}if(m.min>m.max){let g=m.min;m.
min=m.max,m.max=g}if(mt>1&&m.min!=null&&m.max!=null&&m.max-m.min<1e-16)return;c==I&&f.distr==2&&mt>0&&(m.min=sn(m.min,t[0]),m.max=sn(m.max,t[0]),m.min==m.max&&m.max++),ee[c]=m,Mi=!0,xo()}}r.setScale=zi;
let Qi,ji,No,ko,Ml,Ll,To,Co,Dl,Fl,$e,Ke,Ln=!1,pt=Y.drag,lt=pt.x,at=pt.y;yt&&(Y.x&&(Qi=Yt(hf,k)),Y.y&&(ji=Yt(bf,k)),L.ori==0?(No=Qi,ko=ji):(No=ji,ko=Qi),$e=Y.left,Ke=Y.top);let He=r.select=et({show:!0,
over:!0,left:0,width:0,top:0,height:0},e.select),Po=He.show?Yt(gf,He.over?k:h):null;function Dr(c,m){if(He.show){for(let f in c)He[f]=c[f],f in Zi&&Ue(Po,f,c[f]);m!==!1&&ct("setSelect")}}r.setSelect=Dr;
function Dp(c){if(x[c].show)tt&&Ls(ze[c],ro);else if(tt&&It(ze[c],ro),yt){let f=_o?Gt[0]:Gt[c];f!=null&&_n(f,-10,-10,_e,B)}}function Dn(c,m,f){zi(c,{min:m,max:f})}function pn(c,m,f,g){m.focus!=null&&Hp(
c),m.show!=null&&x.forEach((y,w)=>{w>0&&(c==w||c==null)&&(y.show=m.show,Dp(w),i==2?(Dn(y.facets[0].scale,null,null),Dn(y.facets[1].scale,null,null)):Dn(y.scale,null,null),xo())}),f!==!1&&ct("setSeries",
c,m),g&&or("setSeries",r,c,m)}r.setSeries=pn;function Fp(c,m){et(z[c],m)}function Op(c,m){c.fill=we(c.fill||null),c.dir=ke(c.dir,-1),m=m??z.length,z.splice(m,0,c)}function Ip(c){c==null?z.length=0:z.splice(
c,1)}r.addBand=Op,r.setBand=Fp,r.delBand=Ip;function $p(c,m){x[c].alpha=m,yt&&Gt[c]!=null&&(Gt[c].style.opacity=m),tt&&ze[c]&&(ze[c].style.opacity=m)}let wn,Fn,jn,Ao={focus:!0};function Hp(c){if(c!=jn){
let m=c==null,f=mn.alpha!=1;x.forEach((g,y)=>{if(i==1||y>0){let w=m||y==0||y==c;g._focus=m?null:w,f&&$p(y,w?1:mn.alpha)}}),jn=c,f&&xo()}}tt&&bo&&vt(vc,Ve,c=>{Y._lock||(zn(c),jn!=null&&pn(null,Ao,!0,Xe.
setSeries))});function dn(c,m,f){let g=T[m];f&&(c=c/Ae-(g.ori==1?nt:Ie));let y=_e;g.ori==1&&(y=B,c=y-c),g.dir==-1&&(c=y-c);let w=g._min,C=g._max,E=c/y,D=w+(C-w)*E,$=g.distr;return $==3?Bo(10,D):$==4?Lf(
D,g.asinh):$==100?g.bwd(D):D}function Bp(c,m){let f=dn(c,I,m);return sn(f,t[0],it,st)}r.valToIdx=c=>sn(c,t[0]),r.posToIdx=Bp,r.posToVal=dn,r.valToPos=(c,m,f)=>T[m].ori==0?s(c,T[m],f?Pt:_e,f?Rt:0):l(c,
T[m],f?en:B,f?qt:0),r.setCursor=(c,m,f)=>{$e=c.left,Ke=c.top,Yn(null,m,f)};function Ol(c,m){Ue(Po,Io,He.left=c),Ue(Po,_r,He.width=m)}function Il(c,m){Ue(Po,"top",He.top=c),Ue(Po,yr,He.height=m)}let er=L.
ori==0?Ol:Il,tr=L.ori==1?Ol:Il;function qp(){if(tt&&ye.live)for(let c=i==2?1:0;c<x.length;c++){if(c==0&&Bt)continue;let m=ye.values[c],f=0;for(let g in m)cn[c][f++].firstChild.nodeValue=m[g]}}function Yi(c,m){
if(c!=null&&(c.idxs?c.idxs.forEach((f,g)=>{Me[g]=f}):If(c.idx)||Me.fill(c.idx),ye.idx=Me[0]),tt&&ye.live){for(let f=0;f<x.length;f++)(f>0||i==1&&!Bt)&&Up(f,Me[f]);qp()}Ut=!1,m!==!1&&ct("setLegend")}r.
setLegend=Yi;function Up(c,m){let f=x[c],g=c==0&&Q==2?tn:t[c],y;Bt?y=f.values(r,c,m)??Rn:(y=f.value(r,m==null?null:g[m],c,m),y=y==null?Rn:{_:y}),ye.values[c]=y}function Yn(c,m,f){Dl=$e,Fl=Ke,[$e,Ke]=Y.
move(r,$e,Ke),Y.left=$e,Y.top=Ke,yt&&(No&&_n(No,ot($e),0,_e,B),ko&&_n(ko,0,ot(Ke),_e,B));let g,y=it>st;wn=Fe,Fn=null;let w=L.ori==0?_e:B,C=L.ori==1?_e:B;if($e<0||mt==0||y){g=Y.idx=null;for(let E=0;E<x.
length;E++){let D=Gt[E];D!=null&&_n(D,-10,-10,_e,B)}bo&&pn(null,Ao,!0,c==null&&Xe.setSeries),ye.live&&(Me.fill(g),Ut=!0)}else{let E,D,$;i==1&&(E=L.ori==0?$e:Ke,D=dn(E,I),g=Y.idx=sn(D,t[0],it,st),$=O(t[0][g],
L,w,0));let H=-10,U=-10,ue=0,Te=0,Ne=!0,ve="",se="";for(let J=i==2?1:0;J<x.length;J++){let Be=x[J],je=Me[J],ut=je==null?null:i==1?t[J][je]:t[J][1][je],Le=Y.dataIdx(r,J,g,D),Ye=Le==null?null:i==1?t[J][Le]:
t[J][1][Le];if(Ut=Ut||Ye!=ut||Le!=je,Me[J]=Le,J>0&&Be.show){let Mt=Le==null?-10:Le==g?$:O(i==1?t[0][Le]:t[J][0][Le],L,w,0),wt=Ye==null?-10:ne(Ye,i==1?T[Be.scale]:T[Be.facets[1].scale],C,0);if(bo&&Ye!=
null){let Wt=L.ori==1?$e:Ke,nn=rt(mn.dist(r,J,Le,wt,Wt));if(nn<wn){let fn=mn.bias;if(fn!=0){let Lt=dn(Wt,Be.scale),Kt=Ye>=0?1:-1,on=Lt>=0?1:-1;on==Kt&&(on==1?fn==1?Ye>=Lt:Ye<=Lt:fn==1?Ye<=Lt:Ye>=Lt)&&
(wn=nn,Fn=J)}else wn=nn,Fn=J}}if(Ut||_o){let Wt,nn;L.ori==0?(Wt=Mt,nn=wt):(Wt=wt,nn=Mt);let fn,Lt,Kt,on,gn,St,Dt=!0,Jn=bt.bbox;if(Jn!=null){Dt=!1;let xt=Jn(r,J);Kt=xt.left,on=xt.top,fn=xt.width,Lt=xt.
height}else Kt=Wt,on=nn,fn=Lt=bt.size(r,J);if(St=bt.fill(r,J),gn=bt.stroke(r,J),_o)J==Fn&&wn<=mn.prox&&(H=Kt,U=on,ue=fn,Te=Lt,Ne=Dt,ve=St,se=gn);else{let xt=Gt[J];xt!=null&&(yo[J]=Kt,vo[J]=on,Cc(xt,fn,
Lt,Dt),kc(xt,St,gn),_n(xt,Jt(Kt),Jt(on),_e,B))}}}}if(_o){let J=mn.prox,Be=jn==null?wn<=J:wn>J||Fn!=jn;if(Ut||Be){let je=Gt[0];je!=null&&(yo[0]=H,vo[0]=U,Cc(je,ue,Te,Ne),kc(je,ve,se),_n(je,Jt(H),Jt(U),
_e,B))}}}if(He.show&&Ln)if(c!=null){let[E,D]=Xe.scales,[$,H]=Xe.match,[U,ue]=c.cursor.sync.scales,Te=c.cursor.drag;if(lt=Te._x,at=Te._y,lt||at){let{left:Ne,top:ve,width:se,height:J}=c.select,Be=c.scales[U].
ori,je=c.posToVal,ut,Le,Ye,Mt,wt,Wt=E!=null&&$(E,U),nn=D!=null&&H(D,ue);Wt&&lt?(Be==0?(ut=Ne,Le=se):(ut=ve,Le=J),Ye=T[E],Mt=O(je(ut,U),Ye,w,0),wt=O(je(ut+Le,U),Ye,w,0),er(ln(Mt,wt),rt(wt-Mt))):er(0,w),
nn&&at?(Be==1?(ut=Ne,Le=se):(ut=ve,Le=J),Ye=T[D],Mt=ne(je(ut,ue),Ye,C,0),wt=ne(je(ut+Le,ue),Ye,C,0),tr(ln(Mt,wt),rt(wt-Mt))):tr(0,C)}else Xi()}else{let E=rt(Dl-Ml),D=rt(Fl-Ll);if(L.ori==1){let ue=E;E=
D,D=ue}lt=pt.x&&E>=pt.dist,at=pt.y&&D>=pt.dist;let $=pt.uni;$!=null?lt&&at&&(lt=E>=$,at=D>=$,!lt&&!at&&(D>E?at=!0:lt=!0)):pt.x&&pt.y&&(lt||at)&&(lt=at=!0);let H,U;lt&&(L.ori==0?(H=To,U=$e):(H=Co,U=Ke),
er(ln(H,U),rt(U-H)),at||tr(0,C)),at&&(L.ori==1?(H=To,U=$e):(H=Co,U=Ke),tr(ln(H,U),rt(U-H)),lt||er(0,w)),!lt&&!at&&(er(0,0),tr(0,0))}if(pt._x=lt,pt._y=at,c==null){if(f){if(jl!=null){let[E,D]=Xe.scales;
Xe.values[0]=E!=null?dn(L.ori==0?$e:Ke,E):null,Xe.values[1]=D!=null?dn(L.ori==1?$e:Ke,D):null}or(Ts,r,$e,Ke,_e,B,g)}if(bo){let E=f&&Xe.setSeries,D=mn.prox;jn==null?wn<=D&&pn(Fn,Ao,!0,E):wn>D?pn(null,Ao,
!0,E):Fn!=jn&&pn(Fn,Ao,!0,E)}}Ut&&(ye.idx=g,Yi()),m!==!1&&ct("setCursor")}let On=null;Object.defineProperty(r,"rect",{get(){return On==null&&nr(!1),On}});function nr(c=!1){c?On=null:(On=k.getBoundingClientRect(),
ct("syncRect",On))}function $l(c,m,f,g,y,w,C){Y._lock||Ln&&c!=null&&c.movementX==0&&c.movementY==0||(Ji(c,m,f,g,y,w,C,!1,c!=null),c!=null?Yn(null,!0,!0):Yn(m,!0,!1))}function Ji(c,m,f,g,y,w,C,E,D){if(On==
null&&nr(!1),zn(c),c!=null)f=c.clientX-On.left,g=c.clientY-On.top;else{if(f<0||g<0){$e=-10,Ke=-10;return}let[$,H]=Xe.scales,U=m.cursor.sync,[ue,Te]=U.values,[Ne,ve]=U.scales,[se,J]=Xe.match,Be=m.axes[0].
side%2==1,je=L.ori==0?_e:B,ut=L.ori==1?_e:B,Le=Be?w:y,Ye=Be?y:w,Mt=Be?g:f,wt=Be?f:g;if(Ne!=null?f=se($,Ne)?a(ue,T[$],je,0):-10:f=je*(Mt/Le),ve!=null?g=J(H,ve)?a(Te,T[H],ut,0):-10:g=ut*(wt/Ye),L.ori==1){
let Wt=f;f=g,g=Wt}}D&&(m==null||m.cursor.event.type==Ts)&&((f<=1||f>=_e-1)&&(f=no(f,_e)),(g<=1||g>=B-1)&&(g=no(g,B))),E?(Ml=f,Ll=g,[To,Co]=Y.move(r,f,g)):($e=f,Ke=g)}let Zi={width:0,height:0,left:0,top:0};
function Xi(){Dr(Zi,!1)}let Hl,Bl,ql,Ul;function Gl(c,m,f,g,y,w,C){Ln=!0,lt=at=pt._x=pt._y=!1,Ji(c,m,f,g,y,w,C,!0,!1),c!=null&&(vt(Cs,Rs,Wl,!1),or(_c,r,To,Co,_e,B,null));let{left:E,top:D,width:$,height:H}=He;
Hl=E,Bl=D,ql=$,Ul=H}function Wl(c,m,f,g,y,w,C){Ln=pt._x=pt._y=!1,Ji(c,m,f,g,y,w,C,!1,!0);let{left:E,top:D,width:$,height:H}=He,U=$>0||H>0,ue=Hl!=E||Bl!=D||ql!=$||Ul!=H;if(U&&ue&&Dr(He),pt.setScale&&U&&
ue){let Te=E,Ne=$,ve=D,se=H;if(L.ori==1&&(Te=D,Ne=H,ve=E,se=$),lt&&Dn(I,dn(Te,I),dn(Te+Ne,I)),at)for(let J in T){let Be=T[J];J!=I&&Be.from==null&&Be.min!=Fe&&Dn(J,dn(ve+se,J),dn(ve,J))}Xi()}else Y.lock&&
(Y._lock=!Y._lock,Yn(m,!0,c!=null));c!=null&&(fo(Cs,Rs),or(Cs,r,$e,Ke,_e,B,null))}function Gp(c,m,f,g,y,w,C){if(Y._lock)return;zn(c);let E=Ln;if(Ln){let D=!0,$=!0,H=10,U,ue;L.ori==0?(U=lt,ue=at):(U=at,
ue=lt),U&&ue&&(D=$e<=H||$e>=_e-H,$=Ke<=H||Ke>=B-H),U&&D&&($e=$e<To?0:_e),ue&&$&&(Ke=Ke<Co?0:B),Yn(null,!0,!0),Ln=!1}$e=-10,Ke=-10,Me.fill(null),Yn(null,!0,!0),E&&(Ln=E)}function Kl(c,m,f,g,y,w,C){Y._lock||
(zn(c),Di(),Xi(),c!=null&&or(wc,r,$e,Ke,_e,B,null))}function zl(){M.forEach(eh),Li(r.width,r.height,!0)}io(ii,Ho,zl);let Vo={};Vo.mousedown=Gl,Vo.mousemove=$l,Vo.mouseup=Wl,Vo.dblclick=Kl,Vo.setSeries=
(c,m,f,g)=>{let y=Xe.match[2];f=y(r,m,f),f!=-1&&pn(f,g,!0,!1)},yt&&(vt(_c,k,Gl),vt(Ts,k,$l),vt(yc,k,c=>{zn(c),nr(!1)}),vt(vc,k,Gp),vt(wc,k,Kl),Hs.add(r),r.syncRect=nr);let Fr=r.hooks=e.hooks||{};function ct(c,m,f){
Ki?Xo.push([c,m,f]):c in Fr&&Fr[c].forEach(g=>{g.call(null,r,m,f)})}(e.plugins||[]).forEach(c=>{for(let m in c.hooks)Fr[m]=(Fr[m]||[]).concat(c.hooks[m])});let Ql=(c,m,f)=>f,Xe=et({key:null,setSeries:!1,
filters:{pub:Rc,sub:Rc},scales:[I,x[1]?x[1].scale:null],match:[Mc,Mc,Ql],values:[null,null]},Y.sync);Xe.match.length==2&&Xe.match.push(Ql),Y.sync=Xe;let jl=Xe.key,es=Au(jl);function or(c,m,f,g,y,w,C){
Xe.filters.pub(c,m,f,g,y,w,C)&&es.pub(c,m,f,g,y,w,C)}es.sub(r);function Wp(c,m,f,g,y,w,C){Xe.filters.sub(c,m,f,g,y,w,C)&&Vo[c](null,m,f,g,y,w,C)}r.pub=Wp;function Kp(){es.unsub(r),Hs.delete(r),qn.clear(),
Ds(ii,Ho,zl),p.remove(),Ve?.remove(),ct("destroy")}r.destroy=Kp;function ts(){ct("init",e,t),kl(t||e.data,!1),ee[I]?zi(I,ee[I]):Di(),Ar=He.show&&(He.width>0||He.height>0),Kn=Ut=!0,Li(e.width,e.height)}
return x.forEach(xl),M.forEach(Np),o?o instanceof HTMLElement?(o.appendChild(p),ts()):o(r,ts):ts(),r}ht.assign=et;ht.fmtNum=zs;ht.rangeNum=si;ht.rangeLog=ci;ht.rangeAsinh=Ws;ht.orient=lo;ht.pxRatio=Ae;
ht.join=Wf;ht.fmtDate=js,ht.tzDate=ng;ht.sync=Au;{ht.addGap=Ig,ht.clipGaps=pi;let e=ht.paths={points:Du};e.linear=Ou,e.stepped=Bg,e.bars=qg,e.spline=Gg}var th=[[],[6,3],[2,3]],nh=[1,2,5,10,15,30,60,120,180,360,720],oh=Array.from({length:50},(e,t)=>2**t),rh=Array.from({length:54},(e,t)=>[1,2,5][t%3]*10**Math.floor(t/3)),ih=new Intl.NumberFormat("en",{
notation:"compact",maximumSignificantDigits:3}),hi=e=>()=>getComputedStyle(document.documentElement).getPropertyValue(`--${e}`);function sh(e,t){let o=e.data[t],r=i=>typeof o[i]=="number";return[...o.
keys()].filter(i=>r(i)&&!r(i-1)&&!r(i+1))}function lh({lines:e,format:t,height:o,onCursor:r},i){let s={stroke:hi("muted"),font:"12px system-ui, sans-serif",grid:{stroke:hi("line"),width:1},ticks:{show:!1}},
l=t===he?he:ih.format;return{width:i,height:o,ms:1,padding:[8,16,0,0],legend:{show:!1},cursor:{y:!1,drag:{x:!1,y:!1}},hooks:{setCursor:[a=>r(a.cursor.idx??null)]},scales:{y:{range:(a,u,p)=>[0,p?p*1.1:
1]}},axes:[{...s,size:24,space:60,incrs:nh.map(a=>a*6e4),values:(a,u)=>u.map(p=>ae(p).slice(11,16))},{...s,size:t===he?62:44,space:28,...t===he&&{incrs:oh},...t===N&&{incrs:rh},values:(a,u)=>u.map(p=>l(
p))}],series:[{},...e.map(({color:a},u)=>({stroke:hi(a),width:2,dash:th[u].map(p=>p*devicePixelRatio),points:{show:!1,filter:sh,size:5,fill:hi(a)}}))]}}function Bu(e){let{times:t,lines:o,height:r}=e,i=Pe(
null),s=Pe(null);return ge(()=>{let l=i.current,a=[t,...o.map(({values:_})=>_)],u=new ht(lh(e,l.clientWidth),a,l);s.current=u;let p=new ResizeObserver(()=>u.setSize({width:l.clientWidth,height:r}));p.
observe(l);let d=matchMedia("(prefers-color-scheme: dark)"),b=()=>u.redraw();return d.addEventListener("change",b),()=>{p.disconnect(),d.removeEventListener("change",b),u.destroy()}},[o.length,r]),ge(
()=>{s.current?.setData([t,...o.map(({values:l})=>l)])},[o[0].values]),n("div",{ref:i,class:"chart-plot","aria-hidden":"true"})}var ah=[{title:"Queue depth",format:N,lines:[["available","Available","accent"],["leased","Leased","warning"],["dead_letters","Dead letters","critical"]]},{title:"Lag in records",format:N,lines:[["gro\
up_lag","Group lag","accent"],["subscription_lag","Subscription lag","warning"]]},{title:"Messages per second",format:Je,lines:[["messages_in","Sent","accent"],["messages_out","Delivered","warning"]]},
{title:"Records per second",format:Je,lines:[["records_in","Produced","accent"],["records_out","Read","warning"]]},{title:"Message bytes per second",format:he,isDetail:!0,lines:[["queue_bytes_in","Sen\
t","accent"],["queue_bytes_out","Delivered","warning"]]},{title:"Record bytes per second",format:he,isDetail:!0,lines:[["topic_bytes_in","Produced","accent"],["topic_bytes_out","Read","warning"]]},{title:"\
Cluster health",format:N,isDetail:!0,lines:[["problems","Problems","warning"],["unreachable","Unreachable nodes","critical"]]}],nl={"15m":["15 min",5e3],"1h":["1 h",1e4],"6h":["6 h",3e4],"24h":["24 h",
3e4]},ch="15m",uh=n("p",{class:"empty",children:["This node records no history, because ",n("code",{children:"console.history_bytes_max"})," is 0."]});function ol(){let{range:e=""}=W(),t=Object.hasOwn(
nl,e)?e:ch;return{range:t,intervalMs:nl[t][1]}}function mh({current:e}){return n("nav",{class:"chart-ranges","aria-label":"Time range",children:Object.entries(nl).map(([t,[o]])=>n("a",{href:de({range:t}),
"aria-current":t===e||void 0,children:o},t))})}function ph(e){return e.indexOf(Math.max(...e.map(t=>t??-1)))}function dh({definition:e,history:t,isCompact:o}){let{title:r,format:i}=e,[s,l]=G(null),a=e.
lines.flatMap(([d,b,_])=>{let h=t.series[d];return h?[{label:b,color:_,values:h,peak:ph(h)}]:[]});if(a.length===0)return null;let u=a[0].values.map((d,b)=>t.start_ms+b*t.step_ms),p=d=>ae(u[d]).slice(11);
return n("figure",{class:"chart",children:[n("figcaption",{children:r}),n(Bu,{times:u,lines:a,format:i,height:o?110:180,onCursor:l}),n("table",{"aria-label":r,children:[n("thead",{children:n("tr",{children:[
n("td",{}),n("th",{scope:"col",children:s===null?"Latest":p(s)}),n("th",{scope:"col",children:"Peak"}),!o&&n("th",{scope:"col",children:"Peak at"})]})}),n("tbody",{children:a.map(({label:d,color:b,values:_,
peak:h},k)=>n("tr",{children:[n("th",{scope:"row",children:[n("span",{class:`chart-key chart-${b} chart-line-${k}`}),d]}),n("td",{children:i(_.at(s??-1))}),n("td",{children:i(_[h])}),!o&&n("td",{children:_[h]?
p(h):""})]},d))})]})]})}function fh({history:e,isCompact:t}){return e.state==="disabled"?uh:Object.keys(e.series).length===0?n("p",{class:"empty",children:"Nothing is recorded that you have permission\
 to describe."}):n(v,{children:[e.state==="dropped"&&n("p",{class:"caution",children:["This history may be incomplete, because the node reached its memory limit for history. Raise ",n("code",{children:"\
console.history_bytes_max"})," to keep more."]}),n("div",{class:t?"charts chart-row":"charts",children:ah.filter(({isDetail:o})=>!(t&&o)).map(o=>n(dh,{definition:o,history:e,isCompact:t},o.title))}),!t&&
n("p",{class:"hint",children:["Each point is the highest sample in ",e.step_ms/1e3," s. A gap means that the value is unknown.",e.is_filtered&&" Totals include only the objects that you may describe."]})]})}
function Zt({kind:e,name:t,isCompact:o=!1}){let{range:r,intervalMs:i}=ol(),s=oe("history/series",{kind:e,name:t,range:r},{intervalMs:i});return n(v,{children:[!o&&n(mh,{current:r}),n(pe,{state:s,children:l=>n(
fh,{history:l,isCompact:o})})]})}var rl=100,gh=[{title:"Partition",cell:e=>n(S,{name:`${e.topic} / ${e.partition}`})},{title:"Old offset",isNumber:!0,cell:e=>e.before??"none"},{title:"New offset",isNumber:!0,cell:e=>e.offset},{title:"\
Old lag",isNumber:!0,cell:e=>N(e.lag_before)},{title:"New lag",isNumber:!0,cell:e=>N(e.lag)}],il=e=>e.lag-e.lag_before;function qu({changes:e}){let t=s=>e.reduce((l,a)=>l+Math.max(0,s*il(a)),0),o=e.filter(
s=>s.is_clamped).length,r=e.length>rl,i=r?[...e].sort((s,l)=>Math.abs(il(l))-Math.abs(il(s))).slice(0,rl):e;return n(v,{children:[n("p",{role:"status",children:["The group will skip ",n("b",{children:j(
t(-1),"record")})," and read"," ",n("b",{children:j(t(1),"record")})," again.",o>0&&` In ${j(o,"partition")}, the offset was out of range and became the nearest valid one.`,r&&` These are the ${rl} la\
rgest of ${N(e.length)} changes.`]}),n(ce,{label:"Preview",columns:gh,rows:i,rowKey:s=>`${s.topic}/${s.partition}`,empty:"No partition is selected."})]})}function hh({to:e,value:t}){return e==="time"?{time_ms:new Date(t).getTime()}:e==="offset"?{offset:t}:e==="shift"?{shift:Number(t)}:e}function bh(){let[e,t]=G("earliest");return n(v,{children:[n(R,{label:"\
Reset to",children:n("select",{name:"to",onChange:o=>t(o.currentTarget.value),children:[n("option",{value:"earliest",children:"Earliest record"}),n("option",{value:"latest",children:"Latest (skip all \
records)"}),n("option",{value:"time",children:"A time"}),n("option",{value:"offset",children:"An offset"}),n("option",{value:"shift",children:"Shift the offsets"})]})}),e==="time"&&n(R,{label:"Local t\
ime",children:n("input",{name:"value",type:"datetime-local",step:"1",required:!0})}),e==="offset"&&n(R,{label:"New offset",children:n("input",{name:"value",inputMode:"numeric",pattern:"[0-9]+",required:!0})}),
e==="shift"&&n(R,{label:"Records to shift by",hint:"A negative number moves back.",children:n("input",{name:"value",type:"number",required:!0})})]})}function _h({group:e}){let t=[...new Set(e.partitions.
rows.map(o=>o.topic))];return n("div",{class:"pair",children:[n(R,{label:"Topic",hint:"Empty: all partitions with a committed offset",children:n("input",{name:"topic",list:"group-topics",autocomplete:"\
off"})}),n(R,{label:"Partition number",hint:"Empty: all partitions of the topic",children:n("input",{name:"partition",type:"number",min:"0"})}),n("datalist",{id:"group-topics",children:t.map(o=>n("opt\
ion",{value:o},o))})]})}async function yh(e,t){let o=t.topic.trim()||null,r=t.partition?Number(t.partition):null;return re("group/preview-reset",{name:e,topic:o,partition:r,to:hh(t)})}async function vh(e,t){
let o=t.map(({topic:r,partition:i,offset:s})=>({topic:r,partition:i,offset:s}));return re("group/reset",{name:e,offsets:o})}function wh({name:e,group:t}){let[{changes:o,error:r,isBusy:i,reset:s},l]=G(
{}),a=Pe(0),u=async d=>{if(i)return;let b=a.current;l({changes:o,isBusy:!0});let _=await d().catch(h=>({error:Nt(h)}));l(_.changes&&b!==a.current?{}:_)};return n("form",{onInput:()=>{a.current+=1,l({isBusy:i})},
onSubmit:d=>{d.preventDefault();let b=gt(d.currentTarget);u(()=>yh(e,b))},children:[t.member_count>0&&n("p",{class:"caution",children:["The group has ",j(t.member_count,"active member"),". Stop its co\
nsumers before you apply a reset."]}),n(bh,{}),n(_h,{group:t}),o&&n(qu,{changes:o}),s!==void 0&&n("p",{role:"status",children:["Reset ",j(s,"offset"),"."]}),n(Qe,{error:r}),n("div",{class:"actions",children:[
n(zt,{}),n("button",{type:"submit",class:o?void 0:"primary","aria-busy":i,children:"Preview"}),o&&n("button",{type:"button",class:"destructive",onClick:()=>u(()=>vh(e,o)),children:["Apply to ",j(o.length,
"partition")]})]})]})}function Uu({name:e,group:t}){let{session:o}=_t(),[r,i]=G(!1),s=o?.write_refusal??(t.can.reset?void 0:"permission required");return n(v,{children:[n("button",{type:"button",disabled:!o||
s!==void 0,title:s,onClick:()=>i(!0),children:"Reset offsets"}),r&&n(kn,{title:"Reset offsets",onClose:()=>i(!1),children:n(wh,{name:e,group:t})})]})}var Sh=[{title:"Partition",sort:"name",cell:({topic:e,partition:t})=>n(v,{children:[n(S,{name:e,page:"/topic"})," / ",t]})},{title:"Lag",sort:"-lag",isNumber:!0,cell:e=>N(e.lag)},{title:"Oldest",sort:"\
-oldest",hint:"Age of the oldest unread record",isNumber:!0,cell:e=>Ee(e.oldest_s)},{title:"Committed",hint:"Next offset to read. Without one, all records count as lag.",isNumber:!0,cell:e=>e.committed??
"none"},{title:"End",hint:"High watermark",isNumber:!0,cell:e=>e.end??"\u2013"},{title:"Owner",cell:({owner:e})=>e===null?"none":n(S,{name:e})}];function Gu({group:e}){let{rows:t,total:o,page:r,pages:i}=e.
partitions,s=(l,a)=>l>=1&&l<=i?n("a",{href:de({page:l}),children:a}):n("span",{children:a});return n(v,{children:[n(Tn,{label:"Search topics"}),e.is_truncated&&n("p",{class:"caution",children:["Only t\
he first ",N(o)," partitions are shown. For all, run"," ",n("code",{children:"kontiki group describe"}),"."]}),t.some(l=>l.lag===null)&&n("p",{class:"caution",children:"The lag is unknown, because a p\
artition's leader did not respond."}),n(ce,{label:"Lag by partition",columns:Sh,rows:t,rowKey:l=>`${l.topic}/${l.partition}`,empty:o>0?"Nothing matches.":"The group has no offsets in topics that you m\
ay see."}),i>1&&n("nav",{class:"pager","aria-label":"Pages of the list",children:[s(r-1,"Previous"),n("span",{children:["Page ",N(r)," of ",N(i)]}),s(r+1,"Next")]})]})}function xh({member:e}){return n(
v,{children:[e.assignment.map(([t,o])=>n("div",{children:[n(S,{name:t,page:"/topic"}),": ",o]},t)),e.more_topics>0&&`and ${j(e.more_topics,"more topic")}`,e.assignment.length===0&&"none"]})}var Nh=[{title:"\
Member",cell:e=>n(S,{name:e.id})},{title:"Client id",cell:({client:e,instance:t})=>n(S,{name:t?`${e} (${t})`:e})},{title:"Host",cell:e=>e.host},{title:"Assigned partitions",cell:e=>n(xh,{member:e})}];
function Wu({group:{members:e,member_count:t}}){return n(v,{children:[n(ce,{label:"Members",columns:Nh,rows:e,rowKey:o=>o.id,empty:"No members: no consumer is running in this group."}),t>e.length&&n("\
p",{class:"hint",children:["Showing ",N(e.length)," of ",N(t)," members."]})]})}var Ku=e=>2e3*Math.ceil((e+1)/250);function kh({name:e,group:t}){let o=async()=>(await re("group/delete",{name:e}),fe("/groups"),null);return n(v,{children:[n(Uu,{name:e,group:t}),n(be,{label:"Delete \
group",isAllowed:t.can.delete,isDestructive:!0,onSubmit:o,children:[n("p",{children:["This deletes all committed offsets of ",n(S,{name:e}),". A consumer that joins later starts at its configured defa\
ult position, and may skip or repeat records. The records themselves are kept."]}),t.member_count>0&&n("p",{class:"caution",children:["The group has ",j(t.member_count,"active member"),". Stop its con\
sumers first."]})]})]})}function Th({state:e,lag:t,member_count:o}){return o===0&&t?[{level:"warning",text:"no consumer"}]:[{level:e==="rebalancing"?"notice":"plain",text:e}]}function zu(){let{name:e="",
search:t,sort:o,page:r}=W(),[i,s]=G(Ku(0)),a=oe("group",{name:e,search:t,sort:o,page:r},{intervalMs:i,keepsData:!0}),{data:u}=a,p=u?.partitions.total??0;return ge(()=>s(Ku(p)),[p]),n(me,{kind:"Group",
title:e,notes:u&&Th(u),actions:u&&n(kh,{name:e,group:u}),children:n(pe,{state:a,children:d=>n(v,{children:[n(xn,{figures:[["Lag",N(d.lag)],["Oldest unread",Ee(d.oldest_s)],["Members",N(d.member_count)],
["Partitions",N(p)]]}),n(Nn,{tabs:{partitions:["Partitions",()=>n(Gu,{group:d})],members:["Members",()=>n(Wu,{group:d})],history:["Charts",()=>n(Zt,{kind:"group",name:e})]}})]})})})}function Ch({group:e}){return n(v,{children:[e.topics.map((t,o)=>n(v,{children:[o>0&&", ",n(S,{name:t,page:"/topic"})]},t)),e.more_topics>0&&` and ${N(e.more_topics)} more`]})}var Ph=[{title:"Group",sort:"\
name",cell:e=>n(v,{children:[n(S,{name:e.name,page:"/group"}),n(ie,{notes:e.notes})]})},{title:"Lag",sort:"-lag",hint:"Records after the committed offsets",isNumber:!0,cell:e=>N(e.lag)},{title:"Member\
s",sort:"-members",isNumber:!0,cell:e=>N(e.members)},{title:"State",cell:e=>e.state},{title:"Topics",cell:e=>e.topics.length>0?n(Ch,{group:e}):"\u2013"}];function Qu(){let{data:e}=oe("groups",{size:1}),
t=e?.is_complete===!1;return n(me,{title:"Consumer groups",children:[t&&n("p",{class:"caution",children:"Groups may be missing, because not all shards have reported theirs."}),n(Ze,{path:"groups",label:"\
Groups",columns:Ph,rowKey:o=>o.name,empty:t?"No group has been reported.":n(v,{children:["No consumer groups. A group appears when its first consumer starts, as with"," ",n("code",{children:"kontiki c\
onsume TOPIC --group NAME"}),"."]})})]})}function sl({title:e,noun:t,rows:o,empty:r,link:i}){return n(X,{title:e,children:n(ce,{label:e,columns:[{title:t,cell:a=>{let u=i(a);return u?n("a",{href:u,children:n(S,{name:a.name})}):n(v,{children:[
n(S,{name:a.name}),n(ie,{notes:[{level:"notice",text:"deleted"}]})]})}},{title:"Peak",isNumber:!0,cell:a=>N(a.peak)},{title:"Peak at",cell:a=>ae(a.time_ms)},{title:"Latest",isNumber:!0,cell:a=>N(a.latest)}],
rows:o,rowKey:a=>a.name,empty:r})})}function Ah({peaks:e,range:t}){let{memory:o,dropped_ms:r}=e;return n(v,{children:[r!==null&&n("p",{class:"caution",children:["The history reached its memory limit, \
last at ",ae(r),", so some objects may be missing below. Deleted objects are dropped first, then idle ones, then those with the lowest peaks. Raise ",n("code",{children:"console.history_bytes_max"}),"\
 to keep more."]}),n("div",{class:"pair",children:[n(sl,{title:"Deepest queues",noun:"Queue",rows:e.queues,empty:"No queue had available messages in any sample of this period.",link:({name:i,is_deleted:s})=>s?
null:F("/queue",{name:i,range:t})}),n(sl,{title:"Groups furthest behind",noun:"Group",rows:e.groups,empty:"No group had lag in any sample of this period.",link:({name:i})=>F("/group",{name:i,range:t})}),
e.subscriptions.length>0&&n(sl,{title:"Subscriptions furthest behind",noun:"Subscription",rows:e.subscriptions,empty:"",link:({name:i})=>F("/subscriptions",{search:i})})]}),o&&n("p",{class:"hint",children:[
"The history uses ",he(o[0])," of ",he(o[1])," in this node's memory. It is lost if all nodes stop at the same time."]})]})}function ju(){let{range:e,intervalMs:t}=ol(),o=oe("history/peaks",{range:e},
{intervalMs:t});return n(me,{title:"History",children:[n(Zt,{kind:"cluster"}),n(pe,{state:o,children:r=>r&&n(Ah,{peaks:r,range:e})})]})}var bi={stored:["Stored","notice"],delivered:["Delivered","notice"],released:["Released","notice"],failed:["Failed","warning"],lease_expired:["Lease expired","warning"],rejected:["Rejected","critical"],
acknowledged:["Acknowledged","good"],dead_lettered:["Dead-lettered","critical"],redriven:["Redriven","notice"],dropped:["Dropped","critical"],purged:["Purged","critical"]},Yu=e=>e?.kind==="dead_letter\
ed"||e?.kind==="redriven";var Vh={available:["Waiting","for a consumer in queue"],scheduled:["Scheduled","for a later delivery in queue"],leased:["Being processed","by a consumer of queue"],moving:["Moving","out of queue"],removed:[
"Removed","from queue"]};function Eh(e){let t=(r,i)=>{if(r.state!=="removed")return!1;let s=r.steps.at(-1);return s&&r.is_tracked&&!Yu(s)?!1:e.slice(i+1).some(({steps:[l]})=>l?.kind!=="stored"?!1:l.other_queue===
r.queue)};return e.filter((r,i)=>!t(r,i)).sort((r,i)=>+(r.state==="removed")-+(i.state==="removed"))}function Rh({state:e,steps:t,is_tracked:o}){let r=t.at(-1);if(e==="removed"&&o&&r){let[l,a]=bi[r.kind];
return[{level:a,text:l},r.kind==="acknowledged"?"in queue":"from queue"]}let[i,s]=Vh[e];return[{level:"notice",text:i},s]}function Ju({messages:e}){return n("ul",{class:"messages-outcome card","aria-l\
abel":"Current state",children:Eh(e).map(t=>{let[o,r]=Rh(t),i=t.is_tracked?t.steps.at(-1):void 0;return n("li",{children:[n(ie,{notes:[o]})," ",r," ",n(S,{name:t.queue,page:"/queue"}),i?.time_ms&&n("s\
pan",{class:"hint",children:[" Last step: ",ae(i.time_ms)]})]},t.id)})})}var Mh={level:"good",text:"has passed it"},Lh={level:"warning",text:"has not passed it"},Dh=[{title:"Reader",cell:({kind:e,name:t})=>n(v,{children:[n("span",{class:"kind",children:e})," ",n("a",{href:e===
"group"?F("/group",{name:t}):F("/subscriptions",{search:t}),children:n(S,{name:t})})]})},{title:"Progress",cell:e=>n(ie,{notes:[e.has_passed?Mh:Lh]})},{title:"Next offset",isNumber:!0,cell:e=>e.next_offset}],
_i=({topic:e,partition:t,offset:o,stream:r})=>r===null?`${e}/${t}/${o}`:`${e}@${BigInt(o)+1n}`;function Zu({record:e}){let{topic:t,stream:o,is_stored:r}=e,i=o===null?void 0:n("a",{href:F("/stream",{store:t,
name:o}),children:n(S,{name:o})});return n(X,{title:`${o===null?"Record":"Event"} ${_i(e)}`,children:[n(qe,{facts:[["State",r?"Stored":"Removed by retention, compaction or a deletion"],["Topic",n(S,{name:t,
page:"/topic"},"topic")],["Stream",i],["Timestamp",r?ae(e.timestamp_ms):void 0]]}),n(ce,{label:`Readers of ${_i(e)}`,columns:Dh,rows:e.readers,rowKey:({kind:s,name:l})=>`${s} ${l}`,empty:"No group or \
subscription that you may describe has a position in this partition."})]})}function Fh(e){return e<1e3?`${e} ms`:e<12e4?`${Je(e/1e3)} s`:Ee(e/1e3)}function Oh({step:{time_ms:e},startMs:t}){return e===null?n("span",{class:"messages-time",children:"Unknown time"}):n("span",{class:"\
messages-time",children:[n("span",{children:[ae(e),".",String(e%1e3).padStart(3,"0")]})," ",n("span",{title:"Time since the first step",children:["+",Fh(e-t)]})]})}function Ih({step:e,startMs:t}){let{
kind:o,consumer:r,other_queue:i,reason:s,error:l}=e,[a,u]=bi[o];return n("li",{class:u,children:[n(Oh,{step:e,startMs:t}),n("div",{children:[n("strong",{children:a}),r&&n(v,{children:[" ","to ",n(S,{name:r})]}),
i&&n(v,{children:[o==="stored"?", from":" to"," queue ",n(S,{name:i,page:"/queue"})]}),s&&n(v,{children:[" ","(",n(S,{name:s}),")"]}),l&&n("pre",{children:l})]})]})}function $h({message:e,startMs:t}){
let{queue:o,id:r,steps:i,steps_omitted:s}=e;return n("li",{class:"card",children:[n("h3",{children:[n("span",{class:"kind",children:"Queue"})," ",n(S,{name:o,page:"/queue"})," ",n("span",{class:"kind",
children:"as message"})," ",n("a",{href:F("/messages",{id:r}),children:r})]}),i.length>0&&n("ol",{class:"messages-steps",children:i.map((l,a)=>n(Ih,{step:l,startMs:t},a))}),s>0&&n("p",{class:"hint",children:[
j(s,"step")," between the first and the latest deliveries not kept."]}),!e.is_tracked&&n("p",{class:"hint",children:["No history was recorded; this is what the queue still knows. To record every step \
of later messages, set ",n("code",{children:"track_ms"})," in the queue's settings, or run"," ",n("code",{children:"kontiki queue alter QUEUE --set track_ms=7d"}),"."]})]})}function Xu({messages:e}){let t=e.
flatMap(({steps:r})=>r.flatMap(({time_ms:i})=>i??[])),o=Math.min(...t);return n("ol",{class:"messages-timeline","aria-label":"Timeline",children:e.map(r=>n($h,{message:r,startMs:o},r.id))})}var Hh=[["A queue's own id","Such as `2-1f`. Works in every queue."],["A sender's id","An SQS or SNS MessageId, an AMQP message-id, a header `message-id` or a deduplication id. The queue needs the set\
ting `track_ms`."],["A record","`TOPIC/PARTITION/OFFSET`, or its header `message-id` together with the topic."],["An event","`STORE@POSITION`, or its id together with the store or stream."]];function Bh(){
return n(X,{title:"Ids that you can search for",children:n(qe,{facts:Hh.map(([e,t])=>[e,n(Ft,{text:t},e)])})})}function qh(){return n(X,{title:"Not found",children:[n("p",{children:"Nothing that you m\
ay read has this id. Possible reasons:"}),n("ul",{children:[n("li",{children:["It is a sender's id, and the queue had no ",n("code",{children:"track_ms"})," when it stored the message."]}),n("li",{children:[
"The message left its queue longer ago than ",n("code",{children:"track_ms"}),"."]}),n("li",{children:"It belongs to a record or event. Enter its topic or stream too."}),n("li",{children:"The message \
was unroutable, or you may not read its queue or topic."}),n("li",{children:"The id is misspelled. Ids are case-sensitive."})]})]})}function Uh(){let{id:e,topic:t,stream:o}=W(),r=oe("messages",{id:e,topic:t,
stream:o},{intervalMs:0});return n(pe,{state:r,children:({messages:i,records:s,warnings:l})=>n(v,{children:[i.length>0&&n(Ju,{messages:i}),l.map(a=>n("p",{class:"caution",children:n(Ft,{text:a})},a)),
i.length+s.length===0&&n(qh,{}),s.map(a=>n(Zu,{record:a},_i(a))),i.length>0&&n(X,{title:"History",children:n(Xu,{messages:i})})]})})}function em(){let{id:e="",topic:t="",stream:o=""}=W(),[r,i]=G(0),s=Pe(
null);return ge(()=>s.current?.reset(),[e,t,o]),n(me,{title:"Find a message",children:n(Vt,{children:[n("form",{ref:s,class:"toolbar",onSubmit:a=>{a.preventDefault();let u=F("/messages",gt(a.currentTarget));
u===F("/messages",{id:e,topic:t,stream:o})?i(r+1):fe(u)},children:[n(R,{label:"Id",children:n("input",{name:"id",type:"search",required:!0,defaultValue:e,autocomplete:"off"})}),n(R,{label:"Topic or st\
ore (optional)",children:n("input",{name:"topic",defaultValue:t,autocomplete:"off"})}),n(R,{label:"Stream (optional)",children:n("input",{name:"stream",defaultValue:o,autocomplete:"off"})}),n("button",
{type:"submit",class:"primary",children:"Find"})]}),n("div",{"aria-live":"polite",children:e?n(Uh,{},r):n(Bh,{})})]})})}var Nr=e=>F("/subscriptions",{search:e,name:e}),Gh=[{title:"Subscription",sort:"name",cell:({name:e,notes:t})=>n(v,{children:[n("a",{href:Nr(e),children:n(S,{name:e})}),n(ie,{notes:t})]})},{title:"Top\
ics",hint:"Topic name pattern",cell:e=>n(S,{name:e.pattern})},{title:"Lag",sort:"-behind",hint:"Records not yet acknowledged",isNumber:!0,cell:e=>N(e.behind)},{title:"Oldest",sort:"-oldest",hint:"Age \
of the oldest unacknowledged record",isNumber:!0,cell:e=>Ee(e.oldest_s)},{title:"Consumer",sort:"-attached",cell:({is_feed:e,attached:t})=>e?"feed to a queue":t===null?"none":`on node ${t}`}];function tm(){
let{name:e}=W();return n(me,{title:"Subscriptions",children:[n("p",{class:"hint",children:["Durable subscriptions only. Unnamed ones end with their connection; list them with"," ",n("code",{children:"\
kontiki subscription list"}),"."]}),n(Ze,{path:"subscriptions",label:"Subscriptions",columns:Gh,rowKey:t=>t.name,empty:n(v,{children:["No durable subscriptions. Create one with ",n("code",{children:"k\
ontiki subscription create"}),"."]})}),e&&n(X,{title:`History of ${e}`,children:n(Zt,{kind:"subscription",name:e})})]})}var yi={link:e=>F("/queue",{name:e}),list:"/queues?sort=-available"},nm={noun:"unread record",link:e=>F("/group",{name:e,sort:"-lag"}),list:"/groups?sort=-lag"},om={dead_letters:{...yi,title:"Dead let\
ters",advice:"Open a queue to see why they failed. Fix the cause, then redrive or delete them.",noun:"message"},stuck:{...yi,title:"Stuck dead letters",advice:"They cannot leave these queues. Create t\
he dead-letter queue or exchange, make room in it, or correct the setting that names it.",noun:"message",list:"/queues?sort=-moving"},no_consumer:{...yi,title:"Queues without a consumer",advice:"Start\
 a consumer, or purge the queue if its messages are obsolete.",noun:"waiting message"},breaker:{...yi,title:"Open circuit breakers",advice:"Delivery is paused because too many attempts failed. Fix the\
 consumers; it resumes when a trial delivery succeeds.",noun:"waiting message"},group_stopped:{...nm,title:"Groups without a consumer",advice:"Start their consumers, or delete groups that are no longe\
r used."},group_behind:{...nm,title:"Groups that are behind",advice:"Open a group to see which partitions and members are slow."},subscription:{title:"Subscriptions that are behind",advice:"Start or c\
heck their consumers, or remove one with `kontiki subscription delete`.",noun:"unread record",link:Nr,list:"/subscriptions?sort=-behind"}};function rm(e,t){let o=e.filter(({kind:r})=>om[r].link("").split(
"?")[0]===t);return new Set(o.flatMap(({objects:r})=>r.map(({name:i})=>i)))}function Wh({finding:{kind:e,objects:t,more:o}}){let{title:r,advice:i,noun:s,link:l,list:a}=om[e];return n("li",{class:"warn\
ing",children:[n("h3",{children:r}),n("ul",{children:[t.map(u=>n("li",{children:[n("a",{href:l(u.name),children:n(S,{name:u.name})})," ",n("span",{children:j(u.count,s)})]},u.name)),o>0&&n("li",{children:n(
"a",{href:a,children:["and ",N(o)," more"]})})]}),n("p",{class:"muted",children:n(Ft,{text:i})})]})}function im({findings:e}){return e.length===0?null:n(X,{title:"Needs attention",children:n("ul",{class:"\
overview-problems overview-findings",children:e.map(t=>n(Wh,{finding:t},t.kind))})})}var Kh=[{title:"Name",cell:({name:e,notes:t,url:o})=>n(v,{children:[n("a",{href:o,children:n(S,{name:e})}),n(ie,{notes:t})]})},{title:"Kind",cell:e=>e.kind},{title:"Waiting",isNumber:!0,cell:e=>N(e.size)},
{title:"Oldest",isNumber:!0,cell:e=>Ee(e.oldest_s)}];function sm({lists:e}){let t=(i,s)=>{let l=rm(e.attention,s);return i.filter(({name:a})=>!l.has(a))},o=[...t(e.longest,"/queue").map(i=>({...i,kind:"\
queue",url:F("/queue",{name:i.name}),size:i.available})),...t(e.lagging_groups,"/group").map(i=>({...i,kind:"group",url:F("/group",{name:i.name}),size:i.lag})),...t(e.behind,"/subscriptions").map(i=>({
...i,kind:"subscription",url:Nr(i.name),size:i.behind}))];if(o.length===0)return null;let r=e.attention.length>0?"Other backlogs":"Largest backlogs";return n(X,{title:r,children:n(ce,{label:r,columns:Kh,
rows:o,rowKey:i=>i.url,empty:""})})}function lm({cluster:{problems:e}}){return e.length===0?null:n(X,{title:"Cluster problems",children:n("ol",{class:"overview-problems",children:e.map(({level:t,text:o,advice:r,for_s:i})=>n("li",{class:t,
children:[n("h3",{children:n(Ft,{text:o})}),n("p",{children:n(Ft,{text:r})}),n("small",{class:"muted",children:[t,", for ",Ee(i)]})]},o))})})}function zh({disk:{free:e,total:t,low:o}}){return n(v,{children:[
n("meter",{"aria-label":"Used disk space",max:t,value:t-e}),he(e)," free ",o&&n(ie,{notes:[{level:"critical",text:"low"}]})]})}var Qh=[{title:"Node",cell:e=>e.name},{title:"State",cell:e=>n(ie,{notes:e.
notes})},{title:"Client address",cell:e=>e.client_address},{title:"Version",cell:e=>e.version||"\u2013"},{title:"Shards led",isNumber:!0,cell:e=>N(e.leaders)},{title:"Replicas",isNumber:!0,cell:e=>N(e.
replicas)},{title:"Disk",cell:({disk:e})=>e?n(zh,{disk:e}):"\u2013"}];function am({cluster:e}){return n(X,{title:"Nodes",children:n(ce,{label:"Nodes",columns:Qh,rows:e?.nodes??[],rowKey:t=>t.name,empty:"\
Viewing nodes and their problems requires permission to describe the cluster."})})}function jh({overview:e,isFresh:t}){let{cluster:o,attention:r,silent:i,is_complete:s}=e;return i.length>0?n(hn,{nodes:i}):s?!t||r.length>0||o?.problems.length?null:n("p",{class:"overview-healthy",children:o?
`Nothing needs attention. All ${N(o.shards)} shards have a leader and all their replicas.`:"None of the queues, groups and subscriptions that you may see needs attention."}):n("p",{class:"caution",children:"\
Some figures have not been reported, so problems may be missing."})}function Yh({overview:{topics:e,queues:t,groups:o}}){let r=(i,s)=>i.count===0?0:s;return n(X,{title:"Activity",children:[n(xn,{figures:[
["Topics",N(e.count)],["Produced/s",Je(r(e,e.flow?.records_in))],["Read/s",Je(r(e,e.flow?.records_out))],["Groups",N(o)]]}),n(xn,{figures:[["Queues",N(t.count)],["Sent/s",Je(r(t,t.flow?.records_in))],
["Delivered/s",Je(r(t,t.flow?.records_out))],["Available",N(r(t,t.available))],["Leased",N(r(t,t.leased))],["Scheduled",N(r(t,t.scheduled))],["Dead letters",N(r(t,t.dead_letters))]]})]})}function cm(){
let e=oe("overview"),{isStale:t}=_t();return n(me,{title:"Overview",children:n(pe,{state:e,children:o=>n(v,{children:[n(jh,{overview:o,isFresh:!e.error&&!t}),o.cluster&&n(lm,{cluster:o.cluster}),n(im,
{findings:o.attention}),n(Yh,{overview:o}),o.cluster&&n(Zt,{kind:"cluster",isCompact:!0}),n(sm,{lists:o}),n(am,{cluster:o.cluster})]})})})}function um({name:e,value:t}){let[o,r]=[/_ms(_|$)/.test(e),/_bytes(_|$)/.test(e)];if(t==="-1"&&(o||r))return"no limit";if(Number(t)>=1e3)return o?Ee(Number(t)/1e3):r?he(Number(t)):void 0}var Jh=[{title:"\
Setting",cell:e=>e.name},{title:"Value",cell:e=>n(v,{children:[n(S,{name:e.value||"\u2013"}),!e.is_default&&n(ie,{notes:[{level:"notice",text:"changed"}]}),um(e)&&n("span",{class:"muted",children:[" (",
um(e),")"]})]})}];function vi({settings:e}){return n(ce,{label:"Values of the settings",columns:Jh,rows:[...e].sort((t,o)=>Number(t.is_default)-Number(o.is_default)),rowKey:t=>t.name,empty:"Viewing se\
ttings requires a permission that you do not have."})}function wi({settings:e}){let[t]=G(e);return n(v,{children:[n("p",{class:"hint",children:"An empty field selects the default. Durations and sizes \
take units, such as 7d or 64MiB."}),n("div",{class:"pair",children:t.map(({name:o,value:r,is_default:i})=>n(R,{label:o,children:[n("input",{name:`setting.${o}`,autocomplete:"off",defaultValue:i?"":r,placeholder:i?
r:"default"}),n("input",{type:"hidden",name:`initial.${o}`,value:i?"":r})]},o))})]})}function Si(e,t){let o={},r=[];for(let{name:i}of t){let[s,l]=[e[`setting.${i}`],e[`initial.${i}`]];s!==l&&(s.trim()?
o[i]=s.trim():r.push(i))}return{set:o,reset:r}}var En=(e,t)=>e.settings.find(o=>o.name===t)?.value??"",xi=({available:e,leased:t,scheduled:o,moving:r})=>e+t+o+r,Zh=new Map([["","Not a dead letter"],["rejected","Rejected"],["expired","Expired"],["m\
axlen","Queue full"],["delivery_limit","Attempts exhausted"]]),Qo=e=>Zh.get(e)??e;function Xh({queue:e,onChange:t}){let o=En(e,"fifo")==="true",r=Number(En(e,"priority_max")),i=async(s,l)=>{let{id:a,is_duplicate:u}=await re("queue/send",{name:e.name,content:await Fo(s,l),delay_ms:s.
delay?Math.round(Number(s.delay)*1e3):null,priority:Number(s.priority??0),group:s.group??""});return t(),u?`Not stored: a duplicate of message ${a}.`:`Sent message ${a}.`};return n(be,{label:"Send mes\
sage",confirm:"Send",isAllowed:e.can.write,onSubmit:i,children:[n(Do,{}),n(R,{label:"Delay in seconds",children:n("input",{name:"delay",type:"number",min:0,max:1e9,step:"any"})}),r>0&&n(R,{label:"Prio\
rity",hint:`0 to ${r}. Higher is delivered first.`,children:n("input",{name:"priority",type:"number",min:0,max:r})}),(o||En(e,"fair_groups")==="true")&&n(R,{label:"Group",children:n("input",{name:"gro\
up",required:o,autocomplete:"off"})})]})}function mm({stats:e},t){let o=t?"available, scheduled and leased":"available and scheduled",r=e&&e.available+e.scheduled+(t?e.leased:0);return`all ${o} messag\
es${r===null?"":` (now ${j(r,"message")})`}`}function eb({queue:e,onChange:t}){let{name:o}=e,r=En(e,"purge_scope")==="all",i=async()=>{let{purged:s}=await re("queue/purge",{name:o});return t(),`Purged\
 ${j(s,"message")}.`};return n(be,{label:"Purge",isAllowed:e.can.delete,isDestructive:!0,onSubmit:i,children:n("p",{children:["This permanently deletes ",mm(e,r)," from ",n(S,{name:o}),", whatever the\
 filter. ",!r&&"Leased messages stay."]})})}function tb({queue:e}){let{name:t}=e,o=async()=>{await re("queue/delete",{name:t}),fe("/queues")};return n(be,{label:"Delete queue",isAllowed:e.can.delete,isDestructive:!0,
typeName:t,onSubmit:o,children:[n("p",{children:["This permanently deletes the queue, its bindings, and ",mm(e,!0),"."]}),e.is_dead_letter&&n("p",{class:"caution",children:"The dead letters of other q\
ueues will have no target."})]})}function pm(e){return n(v,{children:[n(Xh,{...e}),n(eb,{...e}),n(tb,{queue:e.queue})]})}function dm({queue:{name:e,settings:t,can:o}}){let r=async s=>{await re("queue/\
alter",{name:e,...Si(s,t)})},i=n(be,{label:"Edit settings",confirm:"Save",isAllowed:o.alter,onSubmit:r,children:[n("p",{class:"caution",children:"Limits apply to stored messages at once: a lower reten\
tion_ms or time_to_live_ms can remove them."}),n(wi,{settings:t})]});return n(X,{title:"Settings",actions:i,children:n(vi,{settings:t})})}var fm=20;function nb(e,t){let o=new Map(e.map(r=>[r.filter,r]));for(let r of t){let i=o.get(r.filter)??{...r,count:0};o.set(r.filter,{...r,count:i.count+r.count,oldest_ms:Math.min(i.oldest_ms,r.oldest_ms),
newest_ms:Math.max(i.newest_ms,r.newest_ms)})}return[...o.values()].sort((r,i)=>i.count-r.count)}var ll=(e,t="")=>Ot("queue/summary",{name:e,filter:t},{rowsPerStep:1/0,merge:nb});function ao(e,{stats:t}){
return{...e,remaining:t&&Math.max(xi(t)-e.scanned,0)}}function al(e,t){let o=Pe(t);ge(()=>{o.current!==t&&e.restart(),o.current=t},[t])}function ob({group:{reason:e,filter:t}}){let o=W();return n("a",
{href:F("/queue",{name:o.name,tab:"messages",filter:t}),"aria-current":t===o.filter?"true":void 0,children:n(S,{name:Qo(e)})})}var rb=[{title:"Reason",cell:e=>n(ob,{group:e})},{title:"Origin",cell:({origin:e})=>e?
n(S,{name:e,page:"/queue"}):"\u2013"},{title:"Messages",isNumber:!0,cell:e=>N(e.count)},{title:"Oldest",cell:e=>ae(e.oldest_ms)},{title:"Newest",cell:e=>ae(e.newest_ms)}];function gm({queue:e,revision:t}){
let o=ll(e.name);al(o,t);let r=o.rows.length-fm;return n(X,{title:"Why messages failed",children:[n("div",{class:"queue-summary",children:n(ce,{label:"Reasons",columns:rb,rows:o.rows.slice(0,fm),rowKey:i=>i.
filter,empty:o.next===null?"No dead letters.":"None found so far."})}),r>0&&n("p",{class:"hint",children:["Smaller groups that are not shown: ",N(r),"."]}),n(kt,{scan:ao(o,e)})]})}var hm=1e3;function ib({name:e,ids:t=[],onChange:o}){let[r,i]=G(),s=Pe(!1),l=()=>{s.current=!0};return ge(()=>l,[]),{progress:r,start:async()=>{let u={deleted:0,skipped:0,isRunning:!0};try{for(let p=0;p<
t.length&&!s.current;p+=hm){i({...u});let d={name:e,ids:t.slice(p,p+hm)},b=await re("queue/delete-messages",d);u.deleted+=b.deleted,u.skipped+=b.skipped}}catch(p){u.error=Nt(p)}i({...u,isRunning:!1}),
o()},stop:l}}function cl(e){let{progress:t,start:o,stop:r}=ib(e),{ids:i,children:s}=e,l=i?.length??0,a=j(l,"message"),u=`This permanently deletes ${a}, even if leased. Later arrivals stay.`;return n(v,
{children:[!t&&s,t?.isRunning&&n("progress",{"aria-label":"Deletion",max:l,value:t.deleted+t.skipped}),n("p",{role:"status",children:[t?`Deleted ${N(t.deleted)} of ${a}.`:i&&u,!!t?.skipped&&` Skipped ${N(
t.skipped)} (already gone, moving or in a transaction).`]}),n(Qe,{error:t?.error}),n("div",{class:"actions",children:[n(zt,{label:t&&!t.isRunning?"Close":"Cancel"}),!t&&n("button",{type:"button",class:"\
destructive",disabled:l===0,onClick:o,children:["Delete ",i&&a]}),t?.isRunning&&n("button",{type:"button",onClick:r,children:"Stop"})]})]})}function bm({queue:e,filter:t,onChange:o}){let{name:r}=e,s=Ot(
"queue/ids",{name:r,filter:t},{rowsPerStep:1/0,merge:(d,b)=>[...d,...b]}),{isRunning:l,rows:a,next:u}=s,p=Sn(()=>l?void 0:a.flat(),[l,a]);return n(cl,{name:r,ids:p,onChange:o,children:n("div",{children:[
n(kt,{scan:ao(s,e)}),!l&&u!==null&&n("p",{class:"caution",children:"The scan is incomplete. Only the messages found so far are deleted."})]})})}var _m=20,sb=[{title:"Original queue",cell:([e])=>e?n(S,{name:e}):"None"},{title:"Matching messages",isNumber:!0,cell:([,e])=>N(e)}];function lb({queue:e,filter:t}){let o=ll(e.name,t),r=new Map;for(let l of o.
rows)r.set(l.origin,(r.get(l.origin)??0)+l.count);let i=[...r].sort(([,l],[,a])=>a-l),s=i.length-_m;return n(v,{children:[n(ce,{label:"Destinations",columns:sb,rows:i.slice(0,_m),rowKey:([l])=>l,empty:"\
No matching message found."}),s>0&&n("p",{class:"hint",children:["Queues that are not shown: ",N(s),"."]}),o.next!==null&&n(kt,{scan:ao(o,e)})]})}function ab({task:e}){if(!e||e.is_active)return n("pro\
gress",{"aria-label":"Preview",max:e?.total||1,value:e?.examined??0});let{moved:t,stranded:o,filter_errors:r,target:i,status:s,failure:l}=e;return s!=="completed"?n(Qe,{error:new Error(l??`The preview\
 has ended: ${s}.`)}):n(v,{children:[n("p",{children:["Would move ",n("strong",{children:j(t,"message")})," to"," ",i?n(S,{name:i}):"their original queues",". Only available messages move."]}),o>0&&n(
"p",{class:"caution",children:[j(o,"message")," would stay: without an existing target, too large for it, or an expired request."]}),r>0&&n("p",{class:"caution",children:["The filter fails on ",j(r,"m\
essage"),", which would stay."]})]})}function ym({queue:e,filter:t}){let{name:o}=e,[r,i]=G({}),{number:s,isBusy:l,error:a}=r,u=e.redrives?.find(h=>h.number===s),p=u?.status==="completed"?u.moved:void 0,
d=s!==void 0&&(!u||u.is_active),b=Pe(void 0);b.current=d?s:void 0,ge(()=>()=>{let h={name:o,number:b.current};h.number&&re("queue/cancel-redrive",h).catch(()=>{})},[]);let _=async h=>{if(l||d)return;let{
target:k,rate:V}=gt(h);i({number:s,isBusy:!0});try{p===void 0?i(await re("queue/redrive",{name:o,filter:t,target:k,dry_run:!0})):(await re("queue/redrive",{name:o,filter:t,target:k,per_second:Number(V),
max:p}),h.closest("dialog")?.close())}catch(P){i({number:s,error:Nt(P)})}};return n("form",{onSubmit:h=>{h.preventDefault(),_(h.currentTarget)},children:[n(R,{label:"Target queue",hint:"Empty: the que\
ue that each message came from.",children:n("input",{name:"target",autocomplete:"off",readOnly:l||d,onInput:()=>i({})})}),n(R,{label:"Messages per second",children:n("input",{name:"rate",type:"number",
min:1,max:1e9,placeholder:"unlimited"})}),n("div",{role:"status",children:s&&n(ab,{task:u})}),u&&!u.target&&n(lb,{queue:e,filter:t}),n(Qe,{error:a}),n("div",{class:"actions",children:[n(zt,{label:"Can\
cel"}),n("button",{type:"submit",class:"primary",disabled:p===0,"aria-busy":l||d,children:p===void 0?"Preview":`Redrive ${j(p,"message")}`})]})]})}function cb({queue:e,opened:t,onChange:o}){let{verb:r,filter:i,ids:s}=t;return r==="Redrive"?n(ym,{queue:e,filter:i}):s?n(cl,{name:e.name,ids:s,onChange:o}):n(bm,{queue:e,filter:i,onChange:o})}function vm({
queue:e,selection:t,scope:o,onChange:r,children:i}){let{session:s}=_t(),[l,a]=G(),u=(d,b)=>{let _=s?.write_refusal??b;return n("button",{type:"button",class:d==="Delete"?"risky":void 0,disabled:_!==void 0,
title:_,onClick:()=>a({...t,verb:d,scope:o}),children:[d," ",o]})},p=e.redrives?.some(d=>d.is_active&&!d.dry_run);return n(v,{children:[n("div",{class:"toolbar",children:[u("Redrive",p?"a redrive is r\
unning":void 0),u("Delete",e.can.delete?void 0:"permission required"),i]}),l&&n(kn,{title:`${l.verb} ${l.scope}`,onClose:()=>a(void 0),children:[!l.ids&&l.filter&&n("pre",{children:l.filter}),n(cb,{queue:e,
opened:l,onChange:r})]})]})}var ub={title:"Stored",cell:e=>ae(e.sent_ms)},mb=[{title:"State",cell:e=>e.state},{title:"Deliveries",isNumber:!0,cell:e=>N(e.deliveries)}],pb=[{title:"Reason",cell:({reason:e})=>e?Qo(e):"\u2013"},{title:"\
Origin",cell:({origin:e})=>e?n(S,{name:e}):"\u2013"},{title:"Error",cell:({error:e})=>e?n("bdi",{class:"queue-error",children:e}):"\u2013"}],db={title:"Key",cell:e=>n(Qt,{content:e.key,absent:"\u2013"})},
fb={title:"Body",cell:e=>n(Qt,{content:e.body})},Ni={title:"Message",cell:({id:e})=>n("a",{href:de({tab:"messages",id:e}),children:e})};function ul(e){let t=e.some(r=>r.reason),o=e.every(r=>r.state===
"available"&&r.deliveries===0);return[ub,...t&&o?[]:mb,...t?pb:[],...e.some(r=>r.key)?[db]:[],fb]}var wm=e=>e?.match(/^\d+$/)?.[0];function ml(){let{filter:e,key:t,from:o,since:r}=W(),[i,s]=[wm(o),wm(r)],l=[e?.includes("//")?`${e}
`:e,t&&`key == ${JSON.stringify(t)}`,i&&`meta.offset >= ${i}`,s&&`meta.timestamp_ms >= ${s}`].filter(Boolean);return{filter:(l.length>1?l.map(u=>`(${u})`):l).join(" && "),from:i,since_ms:s}}function gb(e){
let{since:t,...o}=gt(e);fe(de({...o,since:t&&new Date(t).getTime()}))}function Sm(){let{filter:e,key:t,from:o,since:r}=W(),i=Pe(null);return ge(()=>i.current?.reset(),[e,t,o,r]),n("form",{ref:i,class:"\
toolbar queue-criteria","aria-label":"Find messages",onSubmit:s=>{s.preventDefault(),gb(s.currentTarget)},children:[n(R,{label:"Filter (CEL)",children:n("input",{type:"search",name:"filter",defaultValue:e??
"",placeholder:'body.total > 100 && headers.kind == "photo"',spellcheck:!1})}),n(R,{label:"Key",children:n("input",{name:"key",size:12,defaultValue:t??""})}),n(R,{label:"From offset",children:n("input",
{name:"from",size:8,inputMode:"numeric",pattern:"\\d*",defaultValue:o??""})}),n(R,{label:"From time",children:n("input",{name:"since",type:"datetime-local",step:1,min:"1970-01-02T00:00",defaultValue:r?
ae(Number(r)).replace(" ","T"):""})}),n("button",{type:"submit",children:"Apply"}),(e||t||o||r)&&n("a",{href:de({filter:null,key:null,from:null,since:null}),children:"Clear"})]})}function hb({message:e}){let{reason:t,origin:o,error:r,state:i,until_ms:s,key:l,group:a}=e;return n(qe,{facts:[["Reason",t?Qo(t):void 0],["Error",r?n(S,{name:r}):void 0],["Origin",o?n(S,{name:o,page:"\
/queue"}):void 0],["State",s?`${i} until ${ae(s)}`:i],["Stored",ae(e.sent_ms)],["Deliveries",`${N(e.deliveries)} (${N(e.failures)} failed)`],["Offset",e.offset],["Key",l?n(Qt,{content:l}):void 0],["Gr\
oup",a?n(S,{name:a}):void 0],["Priority",e.priority||void 0]]})}function xm({name:e,id:t}){let o=oe("queue/message",{name:e,id:t},{intervalMs:0}),r=()=>fe(de({id:null}),{replace:!0});return n(kn,{title:`\
Message ${t}`,onClose:r,children:[n("div",{class:"toolbar",children:[n(zt,{}),n("a",{href:F("/messages",{id:t}),children:"History of this message"})]}),n(pe,{state:o,children:({message:i,headers:s})=>n(
v,{children:[n(hb,{message:i}),n("h3",{children:"Body"}),n(Pn,{content:i.body,label:"Body",download:F("/api/queue/body",{name:e,id:t}),fileName:`message-${t}`}),n("h3",{children:"Headers"}),n(Zr,{headers:s})]})})]})}var bb=200;function _b({name:e}){let{filter:t}=ml(),r=Ot("queue/follow",{name:e,filter:t},{rowsPerStep:1/0,merge:(i,s)=>[...[...s].reverse(),...i].slice(0,bb)});return n(v,{children:[n("p",{class:"hin\
t",children:"Newest first, at most 50 per second. A message that is settled within a second may not appear."}),n(ce,{label:"New messages",columns:[Ni,...ul(r.rows)],rows:r.rows,rowKey:i=>i.id,empty:r.
next?"Waiting for new messages\u2026":"Finding the end of the queue\u2026"}),!r.isRunning&&n(kt,{scan:r})]})}function yb(e,t){let o=r=>t(e.includes(r)?e.filter(i=>i!==r):[...e,r]);return{...Ni,cell:r=>n(
"span",{class:"queue-select",children:[n("input",{type:"checkbox","aria-label":`Select ${r.id}`,checked:e.includes(r.id),onChange:()=>o(r.id)}),Ni.cell(r)]})}}function vb({queue:e,revision:t,onChange:o,
onDeadLetters:r}){let i=ml(),s=Ot("queue/messages",{name:e.name,...i});al(s,t);let l=s.rows.some(h=>h.reason);ge(()=>l?r():void 0,[l]);let[a,u]=G([]);ge(()=>u([]),[i.filter]);let p=s.rows.filter(h=>a.
includes(h.id)),d=p.length>0?{ids:p.map(h=>h.id),filter:`meta.offset in [${p.map(h=>h.offset)}]`}:{filter:i.filter},b=p.length>0?`${N(p.length)} selected`:i.filter?"all matching":"all",_=i.filter?"No \
message matches.":"The queue is empty. Use Send message to add one.";return n(v,{children:[n(vm,{queue:e,selection:d,scope:b,onChange:o,children:p.length>0&&n("button",{type:"button",onClick:()=>u([]),
children:"Clear selection"})}),n(ce,{label:"Stored messages",columns:[yb(a,u),...ul(s.rows)],rows:s.rows,rowKey:h=>h.id,empty:s.next===null?_:"None found so far."}),"filter_errors"in s&&s.filter_errors!==
0&&n("p",{class:"hint",children:["The filter fails on some messages, which therefore do not match. Guard an optional field with ",n("code",{children:"has(body.total)"}),". Only JSON bodies have fields\
."]}),n(kt,{scan:i.from||i.since_ms?s:ao(s,e)})]})}function wb(e){let t=e.redrives?.find(s=>!s.dry_run&&!s.is_active)?.number,[o,r]=G(t),i=Pe(t);return ge(()=>{e.stats?.moving===0&&r(i.current),i.current=
t},[e]),`${t} ${o}`}function Nm({queue:e,revision:t}){let{id:o,follow:r}=W(),[i,s]=G(0),[l,a]=G(!1),u=[t,i,wb(e)].join(),p=n("button",{type:"button",onClick:()=>fe(de({follow:r?null:!0})),children:r?"\
Stop following":"Follow live"});return n(v,{children:[(e.is_dead_letter||l)&&n(gm,{queue:e,revision:u}),n(X,{title:"Messages",actions:p,children:[n(Sm,{}),r?n(_b,{name:e.name}):n(vb,{queue:e,revision:u,
onChange:()=>s(d=>d+1),onDeadLetters:()=>a(!0)})]}),o&&n(xm,{name:e.name,id:o})]})}var Sb={running:"notice",completed:"good",cancelling:"warning",cancelled:"warning",failed:"critical"};function km({task:{status:e}}){return n(ie,{notes:[{level:Sb[e],text:e}]})}function Tm({task:{target:e}}){
return e?n(S,{name:e,page:"/queue"}):n("span",{children:"the original queues"})}function Cm({queue:e}){let{session:t}=_t(),[o,r]=G(),[i]=G(e.redrives?.find(u=>!u.is_active&&!u.dry_run)?.number),s=e.redrives?.
find(u=>u.is_active||!u.dry_run);if(!s||s.number===i)return null;let l=s.dry_run?"Preview: would redrive":"Redrove",a=()=>re("queue/cancel-redrive",{name:e.name,number:s.number}).then(()=>r(void 0),u=>r(
Nt(u)));return n("section",{class:"card","aria-label":"Current redrive",children:[n("div",{class:"toolbar queue-redrive",children:[n(km,{task:s}),n("p",{role:"status",children:[l," ",j(s.moved,"messag\
e")," to ",n(Tm,{task:s}),".",s.stranded>0&&` ${N(s.stranded)} cannot be moved.`]}),s.is_active&&n(v,{children:[n("progress",{"aria-label":"Redrive",max:s.total||1,value:s.examined}),n("p",{class:"hin\
t",children:["Examined ",N(s.examined)," of ",N(s.total),"."]}),n("button",{type:"button",disabled:!e.can.read||t?.write_refusal!==null,onClick:a,children:"Cancel redrive"})]})]}),n(Qe,{error:s.failure?
new Error(s.failure):o})]})}var xb=[{title:"Started",cell:e=>ae(e.started_ms)},{title:"Status",cell:e=>n(km,{task:e})},{title:"Target",cell:e=>n(Tm,{task:e})},{title:"Moved",isNumber:!0,cell:e=>N(e.moved)},
{title:"Not movable",isNumber:!0,cell:e=>N(e.stranded)},{title:"Failure",cell:e=>e.failure&&n(S,{name:e.failure})}];function Pm({queue:e}){let t=e.redrives?.filter(o=>!o.dry_run)??[];return t.length===
0?null:n(X,{title:"Recent redrives",children:n(ce,{label:"Redrives",columns:xb,rows:t,rowKey:o=>o.number,empty:""})})}var Nb=3e4,kb=[{title:"Exchange",cell:e=>n(S,{name:e.exchange,page:"/exchange"})},{title:"Key",cell:e=>e.key?n(S,{name:e.key}):"\u2013"},{title:"Conditions",cell:e=>e.has_conditions?"Headers or filter":
"\u2013"}];function Tb({queue:{stats:e}}){let{active_consumer:t,processing_ms:o}=e??{};return n(X,{title:"Consumers",children:n(qe,{facts:[["Consumers",N(e?.consumers)],["Active consumer",t?n(S,{name:t}):
void 0],["Mean processing time",typeof o=="number"?`${N(o)} ms`:"\u2013"],["Totals since",ae(e?.created_ms)],["Sent",N(e?.sent)],["Delivered",N(e?.delivered)],["Acknowledged",N(e?.acknowledged)],["Exp\
ired leases",N(e?.leases_ended)],["Moved to other queues",N(e?.moved)],["Dropped",N(e?.dropped)]]})})}function Cb(e){let[t,o]=[En(e,"dead_letter"),En(e,"dead_letter_exchange")];return t?n(S,{name:t,page:"\
/queue"}):o?n(v,{children:["Exchange ",n(S,{name:o,page:"/exchange"})]}):"Nowhere: they are dropped"}function Pb({links:{sources:e,source_count:t}}){return n("ul",{class:"queue-sources",children:[e.map(
o=>n("li",{children:n(S,{name:o,page:"/queue"})},o)),t>e.length&&n("li",{children:["and ",N(t-e.length)," more"]})]})}function Ab({queue:e}){let{name:t}=e,o=oe("queue/links",{name:t},{intervalMs:Nb}),
r=En(e,"schema_subject");return n(X,{title:"Routing",children:n(pe,{state:o,children:i=>n(v,{children:[n(qe,{facts:[["Dead letters go to",Cb(e)],["Dead letters come from",i.source_count?n(Pb,{links:i}):
void 0],["Schema",r?n(S,{name:r,page:"/schema"}):void 0]]}),n(ce,{label:"Bindings",columns:kb,rows:i.bindings,rowKey:s=>s.id,empty:"No exchange is bound to this queue."}),i.has_more_bindings&&n("p",{class:"\
hint",children:["Only the first ",i.bindings.length," bindings are shown."]})]})})})}function Am({queue:e}){return n(v,{children:[n(X,{title:"History",children:n(Zt,{kind:"queue",name:e.name})}),n("di\
v",{class:"pair",children:[n(Tb,{queue:e}),n(Ab,{queue:e})]}),n(Pm,{queue:e})]})}var Vb={critical:"error",warning:"caution"};function Eb({queue:{stats:e,flow:t}}){return n(xn,{figures:[["Available",N(e?.available)],["Leased",N(e?.leased)],["Scheduled",N(e?.scheduled)],["Oldest",Ee(
e?.oldest_s)],["Consumers",N(e?.consumers)],["In/s",Je(t?.records_in)],["Out/s",Je(t?.records_out)],["Stored",he(e?.bytes)]]})}function Rb({queue:e,revision:t}){let{session:o}=_t(),{is_dead_letter:r,stats:i,
can:s}=e,[l]=G(r&&s.read&&!!i&&xi(i)>0),a=["Overview",()=>n(Am,{queue:e})],u=["Settings",()=>n(dm,{queue:e})],p=[r?"Dead letters":"Messages",()=>s.read?n(Vt,{children:n(Nm,{queue:e,revision:t})}):n("p",
{class:"empty",children:"Viewing messages requires permission to read this queue."})];return l&&!o?.read_refusal?n(Nn,{tabs:{messages:p,overview:a,settings:u}}):n(Nn,{tabs:{overview:a,messages:p,settings:u}})}
function Vm(){let{name:e=""}=W(),t=oe("queue",{name:e}),[o,r]=G(0),i=()=>r(s=>s+1);return n(me,{title:e,kind:t.data?.is_dead_letter?"Dead-letter queue":"Queue",actions:t.data&&n(pm,{queue:t.data,onChange:i}),
children:n(pe,{state:t,children:s=>n(v,{children:[n("div",{children:s.problems.map(({level:l,text:a})=>n("p",{class:Vb[l]??"card",children:n(Ft,{text:a})},a))}),n(Eb,{queue:s}),n(Cm,{queue:s}),n(Rb,{queue:s,
revision:o})]})})})}function Mb(e){let o=e.split(/\r?\n/).filter(r=>r.trim()!=="").map(r=>{let i=r.indexOf("=");if(i<1)throw new Error(`The setting ${JSON.stringify(r)} is not name=value.`);return[r.slice(0,i).trim(),r.slice(
i+1).trim()]});return Object.fromEntries(o)}async function Lb({name:e,others:t,...o}){let r=Object.entries(o).filter(([,s])=>s!==""),i={...Mb(t),...Object.fromEntries(r)};await re("queue/create",{name:e,
settings:i}),fe(F("/queue",{name:e}))}function Em(){return n(be,{label:"Create queue",confirm:"Create",onSubmit:Lb,children:[n(R,{label:"Name",children:n("input",{name:"name",required:!0,autocomplete:"\
off"})}),n(R,{label:"Dead-letter queue",hint:"Without one, rejected messages are dropped.",children:n("input",{name:"dead_letter",autocomplete:"off"})}),n(R,{label:"Maximum attempts",hint:"A message i\
s dead-lettered after its last attempt.",children:n("input",{name:"attempts_max",type:"number",min:1,placeholder:"unlimited"})}),n("label",{children:[n("input",{name:"fifo",type:"checkbox",value:"true"}),
" FIFO: deliver each group in order. This cannot be changed later."]}),n(R,{label:"Other settings",hint:"One name=value per line, such as lease_ms=5min.",children:n("textarea",{name:"others",rows:2,spellcheck:!1})})]})}var an=(e,t,o,r)=>({title:e,sort:t,cell:o,hint:r,isNumber:!0}),Db=[{title:"Queue",sort:"name",cell:e=>n(v,{children:[n(S,{name:e.name,page:"/queue"}),n(ie,{notes:e.notes})]})},an("Available","-availab\
le",e=>N(e.available),"Can be received now"),an("Oldest","-oldest",e=>Ee(e.oldest_s),"Age of the oldest message"),an("Leased","-leased",e=>N(e.leased),"Delivered and not yet settled"),an("Scheduled","\
-scheduled",e=>N(e.scheduled),"Available at a later time"),an("Moving","-moving",e=>N(e.moving),"In transfer to another queue"),an("Consumers","consumers",e=>N(e.consumers)),an("In/s","-records_in",e=>Je(
e.flow?.records_in),"Messages stored"),an("Out/s","-records_out",e=>Je(e.flow?.records_out),"Messages delivered"),an("Bytes in/s","-bytes_in",e=>he(e.flow?.bytes_in)),an("Bytes out/s","-bytes_out",e=>he(
e.flow?.bytes_out)),an("Stored","-bytes",e=>he(e.bytes),"Total size of the stored messages")];function Rm(){return n(me,{title:"Queues",actions:n(Em,{}),children:n(Ze,{path:"queues",label:"Queues",columns:Db,
rowKey:e=>e.name,empty:n(v,{children:["No queues yet. Create one here, or run ",n("code",{children:"kontiki queue create jobs"}),"."]})})})}var kr=2e3;function ki(e,t){return oe("schema/version",{name:e,version:t},{intervalMs:0})}function pl({format:e,text:t,metadata:o,rule_set:r}){let i=[e==="Protobuf"?t.trimEnd():Lo(t),o&&`Metadata: ${Lo(
o)}`,r&&`Rules: ${Lo(r)}`];return Cn(i.filter(Boolean).join(`

`))}function dl({left:e,onClick:t}){return e>0?n("button",{type:"button",onClick:t,children:["Show more (",N(e)," lines left)"]}):null}function Mm({definition:e}){let t=Sn(()=>pl(e).split(`
`),[e]),[o,r]=G(kr);return n(v,{children:[e.references.length>0&&n("ul",{"aria-label":"References",children:e.references.map(({name:i,subject:s,version:l})=>n("li",{children:[n(S,{name:i})," refers to",
" ",n("a",{href:F("/schema",{name:s,version:l}),children:[n(S,{name:s}),", version ",l]})]},i))}),n("section",{"aria-label":"Schema text",children:n("pre",{children:t.slice(0,o).join(`
`)})}),n(dl,{left:t.length-o,onClick:()=>r(o+kr)})]})}var Fb=0,Lm=0;function Ti(e){if(++Fb%10==0&&Date.now()-Lm>=50){Lm=Date.now(),setTimeout(e,0);return}let{port1:t,port2:o}=new MessageChannel;t.onmessage=()=>{t.close(),e()},o.postMessage(void 0)}var Tr=class e{diff(t,o,r={}){let i;typeof r=="function"?(i=r,r={}):"callback"in r&&(i=r.callback);let s=this.castInput(t,r),l=this.castInput(o,r),a=this.removeEmpty(this.tokenize(s,r)),u=this.removeEmpty(
this.tokenize(l,r));return this.diffWithOptionsObj(a,u,r,i)}diffWithOptionsObj(t,o,r,i){var s;let l=K=>{let q=[];for(let Q=K;Q;){let O=Q.previousComponent;delete Q.previousComponent,q.push(Q),Q=O}q.reverse(),
h&&(q=this.expandDiscarded(q,h,r));let L=this.buildValues(q,o,t);if(L=this.postProcess(L,r),i){Ti(function(){i(L)});return}else return L},a=1,u=t.length+o.length;r.maxEditLength!=null&&(u=Math.min(u,r.
maxEditLength));let p=(s=r.timeout)!==null&&s!==void 0?s:1/0,d=Date.now()+p,b=t.map(K=>this.normalizeToken(K,r)),_=o.map(K=>this.normalizeToken(K,r)),h=this.buildDiscardPlan(t,o,b,_,r),k=h?h.discard.oldSkNorm:
b,V=h?h.discard.newSkNorm:_,P=V.length,A=k.length;if(h&&(u-=h.discard.discardedOld+h.discard.discardedNew),u<0){i&&Ti(function(){i(void 0)});return}let x={oldPos:-1,lastComponent:void 0},M=this.extractCommon(
x,V,k,0,r);if(x.oldPos+1>=A&&M+1>=P)return l(x.lastComponent);let T=P+1,z=new Array(A+P+3);z[T]=x;let I=-1/0,le=1/0;x.oldPos+1>=A&&(le=-1),M+1>=P&&(I=1);let te=()=>{for(let K=Math.max(I,-a);K<=Math.min(
le,a);K+=2){let q,L=z[T+K-1],Q=z[T+K+1];L&&(z[T+K-1]=void 0);let O=Q&&Q.oldPos-K<P,ne=L&&L.oldPos+1<A;if(!O&&!ne){z[T+K]=void 0;continue}if(!ne||O&&L.oldPos<Q.oldPos?q=this.addToPath(Q,!0,!1,0,r):q=this.
addToPath(L,!1,!0,1,r),M=this.extractCommon(q,V,k,K,r),q.oldPos+1>=A&&M+1>=P)return l(q.lastComponent)||!0;z[T+K]=q,q.oldPos+1>=A&&(le=Math.min(le,K-1)),M+1>=P&&(I=Math.max(I,K+1))}a++};if(i)(function K(){
Ti(function(){if(a>u||Date.now()>d)return i(void 0);te()||K()})})();else for(;a<=u&&Date.now()<=d;){let K=te();if(K)return K}}addToPath(t,o,r,i,s){let l=t.lastComponent;return l&&!s.oneChangePerToken&&
l.added===o&&l.removed===r?{oldPos:t.oldPos+i,lastComponent:{count:l.count+1,added:o,removed:r,previousComponent:l.previousComponent}}:{oldPos:t.oldPos+i,lastComponent:{count:1,added:o,removed:r,previousComponent:l}}}extractCommon(t,o,r,i,s){
let l=o.length,a=r.length,u=t.oldPos,p=u-i,d=0;for(;p+1<l&&u+1<a&&this.equals(r[u+1],o[p+1],s);)p++,u++,d++,s.oneChangePerToken&&(t.lastComponent={count:1,previousComponent:t.lastComponent,added:!1,removed:!1});
return d&&!s.oneChangePerToken&&(t.lastComponent={count:d,previousComponent:t.lastComponent,added:!1,removed:!1}),t.oldPos=u,p}equals(t,o,r){return r.comparator?r.comparator(t,o):t===o}normalizeToken(t,o){
return o.ignoreCase&&typeof t=="string"?t.toLowerCase():t}buildDiscardPlan(t,o,r,i,s){if(s.comparator||this.equals!==e.prototype.equals)return;let l=Math.min(r.length,i.length),a=0;for(;a<l&&r[a]===i[a];)
a++;let u=new Set;for(let h=a;h<r.length;h++)u.add(r[h]);let p=new Set;for(let h=a;h<i.length;h++)p.add(i[h]);function d(h,k){let V=[],P=[];for(let A=a;A<h.length;A++)!Number.isNaN(h[A])&&k.has(h[A])&&
(V.push(h[A]),P.push(A));return{skNorm:V,skToOrig:P}}let b=d(r,p),_=d(i,u);return{prefixLen:a,discard:{oldSkNorm:b.skNorm,newSkNorm:_.skNorm,oldSkToOrig:b.skToOrig,newSkToOrig:_.skToOrig,discardedOld:r.
length-a-b.skNorm.length,discardedNew:i.length-a-_.skNorm.length}}}expandDiscarded(t,o,r){let{prefixLen:i,discard:s}=o,l=i+s.discardedOld+s.oldSkNorm.length,a=i+s.discardedNew+s.newSkNorm.length,u=[];
function p(k,V,P){if(r.oneChangePerToken)for(let A=0;A<k;A++)u.push({added:V,removed:P,count:1});else k&&u.push({added:V,removed:P,count:k})}p(i,!1,!1);let d=0,b=0,_=i,h=i;for(let k of t)if(k.added)b+=
k.count;else if(k.removed)d+=k.count;else{let V=0;for(let P=0;P<k.count;P++){let A=s.oldSkToOrig[d++],x=s.newSkToOrig[b++];(A!==_||x!==h)&&(p(V,!1,!1),V=0,p(A-_,!1,!0),p(x-h,!0,!1)),V++,_=A+1,h=x+1}p(
V,!1,!1)}return p(l-_,!1,!0),p(a-h,!0,!1),u}removeEmpty(t){let o=[];for(let r=0;r<t.length;r++)t[r]&&o.push(t[r]);return o}castInput(t,o){return t}tokenize(t,o){return Array.from(t)}join(t){return t.join(
"")}postProcess(t,o){return t}get useLongestToken(){return!1}buildValues(t,o,r){let i=t.length,s=0,l=0,a=0;for(;s<i;s++){let u=t[s];if(u.removed)u.value=this.join(r.slice(a,a+u.count)),a+=u.count;else{
if(!u.added&&this.useLongestToken){let p=o.slice(l,l+u.count);p=p.map(function(d,b){let _=r[a+b];return _.length>d.length?_:d}),u.value=this.join(p)}else u.value=this.join(o.slice(l,l+u.count));l+=u.count,
u.added||(a+=u.count)}}return t}};var fl=class extends Tr{constructor(){super(...arguments),this.tokenize=Ib}normalizeToken(t,o){return t=super.normalizeToken(t,o),o.ignoreWhitespace?(!o.newlineIsToken||!t.includes(`
`))&&(t=t.trim()):o.ignoreNewlineAtEof&&!o.newlineIsToken&&t.endsWith(`
`)&&(t=t.slice(0,-1)),t}},Ob=new fl;function gl(e,t,o){return Ob.diff(e,t,o)}function Ib(e,t){if(t.stripTrailingCr&&(e=e.replace(/\r\n/g,`
`)),t.newlineIsToken){let o=e.split(/(\n|\r\n)/);return o[o.length-1]||o.pop(),o}return e.match(/.*?\n|.+$/gs)||[]}function hl(e,t,o,r,i,s,l){let a;l?typeof l=="function"?a={callback:l}:a=l:a={};let{context:u=4}=a;if(a.newlineIsToken)throw new Error("newlineIsToken may not be used with patch-generation functions, \
only with diffing functions");if(a.callback){let{callback:d}=a;gl(o,r,{...a,callback:b=>{let _=p(b);d(_)}})}else return p(gl(o,r,a));function p(d){if(!d)return;d.push({value:"",lines:[]});function b(x){
return x.map(function(M){return" "+M})}let _=[],h=0,k=0,V=[],P=1,A=1;for(let x=0;x<d.length;x++){let M=d[x],T=M.lines||$b(M.value);if(M.lines=T,M.added||M.removed){if(!h){let z=d[x-1];h=P,k=A,z&&(V=u>
0?b(z.lines.slice(-u)):[],h-=V.length,k-=V.length)}for(let z of T)V.push((M.added?"+":"-")+z);M.added?A+=T.length:P+=T.length}else{if(h)if(T.length<=u*2&&x<d.length-2)for(let z of b(T))V.push(z);else{
let z=Math.min(T.length,u);for(let le of b(T.slice(0,z)))V.push(le);let I={oldStart:h,oldLines:P-h+z,newStart:k,newLines:A-k+z,lines:V};_.push(I),h=0,k=0,V=[]}P+=T.length,A+=T.length}}for(let x of _)for(let M=0;M<
x.lines.length;M++)x.lines[M].endsWith(`
`)?x.lines[M]=x.lines[M].slice(0,-1):(x.lines.splice(M+1,0,"\\ No newline at end of file"),M++);return{oldFileName:e,newFileName:t,oldHeader:i,newHeader:s,hunks:_}}}function $b(e){let t=e.endsWith(`
`),o=e.split(`
`).map(r=>r+`
`);return t?o.pop():o.push(o.pop().slice(0,-1)),o}var Hb=500,Bb=3;function Dm(e){let t=e.references.map(({name:o,subject:r,version:i})=>`Reference ${o}: ${r}, version ${i}
`);return`${Cn(t.join(""))}${pl(e)}
`}function qb(e,t){let[o,r]=[Dm(e),Dm(t)],s=hl("","",o,r,"","",{context:Bb,timeout:Hb})?.hunks;if(!s?.length)return s&&[];let l=p=>p>0?[`@${j(p,"unchanged line")}`]:[],a=1;return[...s.flatMap(p=>{let d=p.
oldStart-a;return a=p.oldStart+p.oldLines,[...l(d),...p.lines]}),...l(o.split(`
`).length-a)]}function Ub({line:e}){return e[0]==="+"?n("ins",{children:e}):e[0]==="-"?n("del",{children:e}):e[0]==="@"?n("span",{class:"schema-gap",children:e.slice(1)}):n("span",{children:e})}function Gb({
older:e,newer:t}){let o=Sn(()=>qb(e,t),[e,t]),[r,i]=G(kr);if(!o)return n("p",{class:"caution",children:["These versions differ too much to compare here. Save them with"," ",n("code",{children:"kontiki\
 schema get"}),", and compare the files."]});if(o.length===0)return n("p",{class:"empty",children:"No differences."});let s=l=>j(o.filter(a=>a[0]===l).length,"line");return n("section",{"aria-label":"\
Changed lines",children:[n("p",{class:"hint",children:[s("+")," added, ",s("-")," removed."]}),n("pre",{class:"schema-diff",children:o.slice(0,r).map((l,a)=>n(Ub,{line:l},a))}),n(dl,{left:o.length-r,onClick:()=>i(
r+kr)})]})}function Fm({name:e,from:t,newer:o}){let r=ki(e,t);return n(pe,{state:r,children:i=>n(Gb,{older:i,newer:o})})}var Om=5;function Wb(e){return[{title:"Version",cell:({version:t,is_deleted:o})=>n(v,{children:[n("a",{class:"schema-version",href:de({version:t,from:null}),"aria-current":String(t)===e?"true":void 0,
children:["Version ",t]}),n(ie,{notes:o?[{level:"notice",text:"deleted"}]:[]})]})},{title:"Label",cell:({label:t})=>n(S,{name:t})},{title:"Schema id",isNumber:!0,cell:({id:t})=>t},{title:"Format",cell:({
format:t})=>t},{title:"References",isNumber:!0,cell:({references:t})=>N(t)},{title:"Registered",cell:({created_ms:t})=>ae(t)}]}function Im({versions:e,current:t}){let[o,r]=G(!1);return n(v,{children:[
n(ce,{label:"Versions",columns:Wb(t),rows:o?e:e.slice(0,Om),rowKey:({version:i})=>i,empty:"No versions."}),e.length>Om&&n("div",{class:"toolbar",children:n("button",{type:"button",onClick:()=>r(!o),children:o?
"Show fewer versions":`Show ${N(e.length)} versions`})})]})}function bl({label:e,versions:t,current:o,onChange:r}){let i=t.some(({version:s})=>String(s)===o);return n(R,{label:e,children:n("select",{value:o,
onChange:s=>r(s.currentTarget.value),children:[t.map(({version:s,label:l})=>n("option",{value:s,children:l?`${s} (${l})`:s},s)),!i&&n("option",{value:o,children:o})]})})}function Kb({name:e,versions:t,current:o}){let r=t.find(({version:l})=>l<Number(o)),{from:i=String(r?.version??o)}=W(),s=ki(e,o);return n(v,{children:[t.length>1&&n(X,{title:"Differences",children:[n(
"div",{class:"toolbar",children:[n(bl,{label:"From version",versions:t,current:i,onChange:l=>fe(de({from:l,version:o}))}),n(bl,{label:"To version",versions:t,current:o,onChange:l=>fe(de({from:i,version:l}))})]}),
s.data&&n(Fm,{name:e,from:i,newer:s.data})]}),n(X,{title:`Version ${o}`,children:n(pe,{state:s,children:l=>n(Mm,{definition:l})})})]})}function zb({converters:e}){return n(X,{title:"Converters",children:e.
map(({from:t,to:o,patch:r},i)=>n("details",{class:"schema-converter",children:[n("summary",{children:["From ",n(S,{name:t})," to ",n(S,{name:o})]}),n(Pn,{content:r,label:`Patch of converter ${i+1}`})]},
`${t}
${o}`))})}function Qb({name:e,subject:t}){let{versions:o,total:r,converters:i}=t,s=o.find(u=>!u.is_deleted)??o[0],{version:l=String(s.version)}=W(),a=r>o.length?`; the newest ${N(o.length)} are listed`:
"";return n(v,{children:[n(qe,{facts:[["Compatibility",t.compatibility],["Mode",t.mode],["Versions",N(r)+a]]}),n(Im,{versions:o,current:l}),t.can.read?n(Kb,{name:e,versions:o,current:l}):n("p",{class:"\
caution",children:"Viewing the schemas requires permission to read this subject."}),i.length>0&&n(zb,{converters:i})]})}function $m(){let{name:e}=W(),t=oe(e?"schema":null,{name:e},{intervalMs:3e4});return e?
n(me,{kind:"Subject",title:e,children:n(pe,{state:t,children:o=>n(Qb,{name:e,subject:o})})}):n(me,{title:"Schema",children:n("p",{class:"empty",children:["Choose a subject under ",n("a",{href:"/schema\
s",children:"Schemas"}),"."]})})}var jb=[{title:"Subject",sort:"name",cell:({name:e,versions:t})=>n(v,{children:[n(S,{name:e,page:"/schema"}),n(ie,{notes:t>0?[]:[{level:"notice",text:"deleted"}]})]})},{title:"Format",cell:e=>e.format},
{title:"Versions",sort:"-versions",hint:"Versions that are not deleted",isNumber:!0,cell:e=>N(e.versions)},{title:"Latest",isNumber:!0,cell:e=>e.latest},{title:"Registered",sort:"-changed",hint:"Time \
of the latest version",cell:e=>ae(e.created_ms)},{title:"Compatibility",cell:e=>e.compatibility}];function Hm(){return n(me,{title:"Schemas",children:n(Ze,{path:"schemas",label:"Subjects",columns:jb,rowKey:e=>e.
name,empty:n(v,{children:["There is no subject that you may see. Add one with"," ",n("code",{children:"kontiki schema register orders-value order.avsc"}),"."]})})})}var Yb=[{title:"Shard",sort:"name",cell:e=>n(v,{children:[n(S,{name:e.name}),n(ie,{notes:e.notes})]})},{title:"Leader",sort:"leader",hint:"Node that leads the shard",cell:e=>N(e.leader)},{title:"Repli\
cas",sort:"-trouble",hint:"Nodes that host a replica",cell:e=>n(ie,{notes:e.replicas})},{title:"Partitions",sort:"-partitions",hint:"Partitions and queues",isNumber:!0,cell:e=>N(e.partitions)},{title:"\
Term",sort:"-term",hint:"Raft term; increases with every election",isNumber:!0,cell:e=>N(e.term)}];function Bm(){return n(me,{title:"Shards",children:[n("p",{class:"hint",children:"Each partition and \
queue belongs to a shard: a Raft group with replicas on several nodes. The leader handles all writes."}),n(Ze,{path:"shards",label:"Shards",columns:Yb,rowKey:e=>e.name,empty:"Viewing shards requires p\
ermission to describe the cluster."})]})}function Jb({store:e,event:t,previous:o}){let{stream:r,revision:i,tags:s}=t,l=a=>n(Pn,{content:t[a],label:`Revision ${i} ${a}`,download:F("/api/stream/download",{store:e,name:r,revision:i,part:a}),fileName:`${r}\
-${i}-${a}`});return n("li",{children:[n("div",{class:"stream-head",children:[n("h3",{children:n(S,{name:t.type})}),n("span",{class:"muted",children:["Revision ",i,", ",ae(t.time_ms),o&&`, ${Ee((t.time_ms-
o.time_ms)/1e3)} later`]}),n(Xr,{store:e,tags:s})]}),l("data"),n("details",{children:[n("summary",{children:t.metadata.bytes>0?"Id and metadata":"Id"}),n(qe,{facts:[["Id",n(S,{name:t.id},"id")],["Posi\
tion",t.position]]}),t.metadata.bytes>0&&l("metadata")]})]})}function qm({store:e,name:t}){let o=W().order==="newest",i=Ot("stream/events",{store:e,name:t,order:o?"newest":"oldest"}),s=n("a",{href:de(
{order:o?null:"newest"}),children:["Show ",o?"oldest":"newest"," first"]});return n(X,{title:"Timeline",actions:s,children:[n("ol",{class:"stream-timeline","aria-label":"Events",children:i.rows.map((l,a)=>n(
Jb,{store:e,event:l,previous:i.rows[o?a+1:a-1]},l.revision))}),n(kt,{scan:i})]})}function Zb({status:e,count_max:t,age_seconds_max:o,truncate_before:r}){return[t&&`keeps the newest ${t}`,o&&`keeps events for ${Ee(o)}`,r&&e!=="deleted"&&`truncated before revision ${r}`].filter(Boolean).
join("; ")||"none"}function Um({status:e,first_revision:t}){if(e==="not_found")return"No event was ever appended to this stream. Check its name.";if(e==="deleted")return"This stream is deleted. An app\
end continues its revisions.";if(e==="tombstoned")return"This stream is deleted permanently, and accepts no events.";if(t===null)return"All events of this stream are truncated or expired.";if(t!=="0")
return`The events before revision ${t} are deleted, truncated or expired.`}function Xb({store:e,name:t}){let o=oe("stream",{store:e,name:t},{intervalMs:5e3}),r=n("a",{href:F("/events",{store:e}),children:e?
n(S,{name:e}):"default"});return n(pe,{state:o,children:i=>n(v,{children:[n(qe,{facts:[["Store",r],["Last revision",i.revision??void 0],["Oldest event",i.first_ms===null?void 0:ae(i.first_ms)],["Limit\
s",Zb(i)]]}),Um(i)&&n("p",{class:"caution",children:Um(i)}),i.first_revision!==null&&n(qm,{store:e,name:t})]})})}function Gm(){let{store:e,name:t}=W();return t?n(me,{kind:"Stream",title:t,children:n(Vt,
{children:n(Xb,{store:e,name:t})})}):n(me,{title:"Stream",children:n("p",{class:"empty",children:["Choose a stream under ",n("a",{href:"/events",children:"Events"}),"."]})})}var co=e=>BigInt(e).toLocaleString("en");var Wm=({partition:e})=>e?Number(e):null,Km=({records:e,bytes:t})=>e===null?"all records":`all records (${j(e,"record")}, ${he(t)})`;function zm({name:e,topic:t,onChange:o}){let r=async(i,s)=>{let l=await Fo(
i,s),{partition:a,offset:u}=await re("topic/send",{name:e,partition:Wm(i),content:l});return o(),`Stored in partition ${a}${u?` at offset ${co(u)}`:""}.`};return n(be,{label:"Send record",confirm:"Sen\
d",isAllowed:t.can.write,onSubmit:r,children:[n(Do,{label:"Value",allowsTombstone:!0}),n(R,{label:"Partition",hint:"If empty, the key decides. Without a key, it is 0.",children:n("input",{name:"partit\
ion",type:"number",min:0,max:t.partitions-1})})]})}function e_({name:e,topic:t}){let[o,r]=G(""),[i,s]=G(""),l=i?`the records before offset ${i}`:"all records";return n(v,{children:[n(R,{label:"Partiti\
on",children:n("input",{name:"partition",type:"number",min:0,max:t.partitions-1,placeholder:"All",required:i!=="",onInput:a=>r(a.currentTarget.value)})}),n(R,{label:"Before offset",hint:"Keeps this of\
fset and later ones. Needs a partition.",children:n("input",{name:"before",inputMode:"numeric",pattern:"\\d+",autocomplete:"off",onInput:a=>s(a.currentTarget.value)})}),n("p",{class:"caution",children:[
"This permanently deletes"," ",o?`${l} in partition ${o}`:Km(t)," of"," ",n(S,{name:e}),", even those that consumers have not read."]})]})}function Qm({name:e,topic:t,onChange:o}){let r=async i=>{let s={
name:e,partition:Wm(i),before:i.before||null};await re("topic/purge",s).finally(o)};return n(be,{label:"Purge",title:"Delete records",confirm:"Delete records",isAllowed:t.can.delete,isDestructive:!0,typeName:e,
onSubmit:r,children:n(e_,{name:e,topic:t})})}function jm({name:e,topic:t}){let o=async()=>{await re("topic/delete",{name:e}),fe("/topics")};return n(be,{label:"Delete",title:"Delete topic",confirm:"De\
lete topic",isAllowed:t.can.delete,isDestructive:!0,typeName:e,onSubmit:o,children:n("p",{class:"caution",children:["This permanently deletes ",n(S,{name:e})," with its settings and ",Km(t),". Its pro\
ducers and consumers will fail."]})})}function Ym({name:e,topic:t}){let o=async r=>{let{set:i,reset:s}=Si(r,t.settings);Object.keys(i).length+s.length>0&&await re("topic/alter",{name:e,set:i,reset:s})};
return n(be,{label:"Edit settings",confirm:"Save",isAllowed:t.can.alter,onSubmit:o,children:[n("p",{class:"caution",children:"A lower retention, or compaction, permanently deletes stored records."}),n(
wi,{settings:t.settings})]})}function Jm({name:e,topic:t}){let o=async({total:r})=>{await re("topic/add-partitions",{name:e,total:Number(r)})};return n(be,{label:"Add partitions",isAllowed:t.can.add_partitions,
onSubmit:o,children:[n(R,{label:"New total",hint:`The topic has ${j(t.partitions,"partition")}.`,children:n("input",{name:"total",type:"number",required:!0,min:t.partitions+1,max:1e4})}),n("p",{class:"\
caution",children:"Keys will map to other partitions, so new records of a key may be read before its old ones. Partitions cannot be removed."})]})}var t_=5e3,n_=[{title:"Group",cell:e=>n(S,{name:e.name,page:"/group"})},{title:"Lag in this topic",isNumber:!0,cell:e=>N(e.lag)},{title:"Members",isNumber:!0,cell:e=>N(e.members)},{title:"State",cell:e=>e.
state}],o_=[{title:"Subscription",cell:({name:e})=>n("a",{href:F("/subscriptions",{search:e}),children:n(S,{name:e})})},{title:"Lag in all its topics",isNumber:!0,cell:e=>N(e.lag)},{title:"Pattern",cell:e=>n(
S,{name:e.pattern})}];function Zm({top:{rows:e,total:t}}){return t>e.length?n("p",{class:"hint",children:["Showing the ",N(e.length)," of ",N(t)," with the largest lag."]}):null}function Xm({name:e}){
let t=oe("topic/consumers",{name:e},{intervalMs:t_});return n(pe,{state:t,children:({groups:o,subscriptions:r,has_all_groups:i})=>n(v,{children:[n(X,{title:"Groups",children:[!i&&n("p",{class:"caution",
children:"Groups may be missing: not all shard leaders have responded."}),n(ce,{label:"Groups",columns:n_,rows:o.rows,rowKey:s=>s.name,empty:n(v,{children:["No group reads this topic. Start one with",
" ",n("code",{children:["kontiki consume ",e," --group NAME"]}),"."]})}),n(Zm,{top:o})]}),n(X,{title:"Subscriptions",children:[n(ce,{label:"Subscriptions",columns:o_,rows:r.rows,rowKey:s=>s.name,empty:"\
No durable subscription selects this topic."}),n(Zm,{top:r})]})]})})}var ep=e=>e===null?"\u2013":co(e),r_=e=>[{title:"Partition",sort:"name",cell:t=>n(v,{children:[n("a",{href:F("/topic",{name:e,partition:t.name}),children:["Partition ",t.name]}),t.end===null&&n(ie,{notes:[
{level:"critical",text:"unavailable"}]})]})},{title:"Records",sort:"-records",isNumber:!0,cell:t=>N(t.records)},{title:"Stored",sort:"-bytes",isNumber:!0,cell:t=>he(t.bytes)},{title:"First offset",isNumber:!0,
cell:t=>ep(t.start)},{title:"Next offset",isNumber:!0,cell:t=>ep(t.end)},{title:"Leader",sort:"leader",hint:"Node that leads it",cell:t=>N(t.leader)},{title:"Replicas",hint:"Nodes that host it",cell:t=>t.
replicas.join(", ")},{title:"Shard",cell:t=>N(t.shard)}];function tp({name:e,topic:t}){return n(X,{title:"Partitions",actions:n(Jm,{name:e,topic:t}),children:n(Ze,{path:"topic/partitions",params:{name:e},
label:"Partitions",columns:r_(e),rowKey:o=>o.name,empty:"No partitions."})})}var np=e=>`${e.partition}-${e.offset}`,i_=[{title:"Offset",cell:e=>n("a",{href:de({record:np(e)}),"aria-label":`Offset ${co(e.offset)} in partition ${e.partition}`,children:co(e.offset)})},{title:"Par\
tition",cell:e=>e.partition},{title:"Time",cell:e=>ae(e.time_ms)},{title:"Key",cell:e=>n("span",{class:"topic-key",children:n(Qt,{content:e.key,absent:"none"})})},{title:"Value",cell:e=>n(Qt,{content:e.
value})},{title:"Size",isNumber:!0,cell:e=>he(e.value?.bytes??0)}];function Ci({rows:e,unavailable:t=0,empty:o}){return n(v,{children:[t>0&&n("p",{class:"caution",children:["This list is incomplete: n\
o response for ",j(t,"partition"),"."]}),n(ce,{label:"Records",columns:i_,rows:e,rowKey:np,empty:o})]})}var s_=1e3,l_=200;function op({params:e}){let[t,o]=G({rows:[],skipped:0}),[r,i]=G(!1),s=Pe(null);ge(()=>{if(r)return;let _=new AbortController,h=0,k=async()=>{let P={...e,cursor:s.current},A=await sr(
"topic/records",P,_.signal);_.signal.aborted||(s.current=A.next,o(x=>({rows:[...A.rows,...x.rows].slice(0,l_),skipped:x.skipped+A.skipped,unavailable:A.unavailable,hasStarted:!0})))},V=async()=>{try{document.
hidden||await k()}catch(P){if(_.signal.aborted)return;let A=Nt(P);if(o(x=>({...x,error:A})),[400,401,403].includes(A.status))return i(!0)}_.signal.aborted||(h=setTimeout(V,s_))};return V(),()=>{_.abort(),
clearTimeout(h)}},[r]);let{rows:l,skipped:a,unavailable:u,hasStarted:p,error:d}=t;return n(v,{children:[n(Qe,{error:d}),n("div",{class:"toolbar",children:[n("p",{class:"hint",role:"status",children:r?
"Paused.":p&&!d?"Following.":"Connecting\u2026"}),n("button",{type:"button",onClick:()=>i(!r),children:r?"Resume":"Pause"}),a>0&&n("p",{class:"note warning",children:["Skipped about ",j(a,"record")," \
to keep up."]})]}),n(Ci,{rows:l,unavailable:u,empty:"No new records yet."})]})}var a_=24;function rp({name:e,address:t,uncommitted:o}){let[r,i]=t.split("-"),s={name:e,partition:r,offset:i,uncommitted:o},l=oe("topic/record",s,{intervalMs:0}),a=`${e}/${r}/${i}`,u=()=>fe(de({record:null}),
{replace:!0});return n(kn,{title:`Record ${a}`,onClose:u,children:[n(pe,{state:l,children:({time_ms:p,key:d,value:b,headers:_=[]})=>{let h=d!==null&&(d.bytes>a_||d.format!=="text");return n("div",{class:"\
topic-record",children:[n(qe,{facts:[["Time",ae(p)],["Key",h?void 0:n(Qt,{content:d,absent:"none"})],["History",n("a",{href:F("/messages",{id:a}),children:"See who has read it"})]]}),h&&n(v,{children:[
n("h3",{children:"Key"}),n(Pn,{label:"Key",content:d,download:F("/api/topic/download",{...s,key:!0}),fileName:`${e}-${t}-key`})]}),n("h3",{children:"Value"}),n(Pn,{label:"Value",content:b,download:F("\
/api/topic/download",s),fileName:`${e}-${t}`}),n("h3",{children:"Headers"}),n(Zr,{headers:_})]})}}),n("div",{class:"actions",children:n(zt,{})})]})}var c_=["from","offset","time_ms","partition","key","filter","language","uncommitted"],u_={newest:"Newest first",oldest:"Oldest first",offset:"From an offset",time:"From a time",live:"Follow live"},m_={
"":"CEL","header-policy":"Header policy","body-policy":"Body policy"},sp=e=>Object.fromEntries(c_.map(t=>[t,e[t]])),lp=()=>sp(W());function p_(e){let t=new Date(Number(e)),o=new Date(t.getTime()-t.getTimezoneOffset()*
6e4);return Number.isNaN(o.getTime())?"":o.toISOString().slice(0,19)}var ip=(e,t="")=>Object.entries(e).map(([o,r])=>n("option",{value:o,defaultSelected:o===t,children:r},o));function ap({selection:e,
partitions:t,onRepeat:o}){let[r,i]=G(e.from??"newest"),s=Pe(null);ge(()=>{i(e.from??"newest"),s.current?.reset()},[JSON.stringify(e)]);let l=a=>{let u=gt(a),p=u.time&&String(new Date(u.time).getTime()),
d=de(sp({...u,time_ms:p}));d===location.pathname+location.search?o():fe(d)};return n("form",{ref:s,class:"toolbar topic-search","aria-label":"Select records",onSubmit:a=>{a.preventDefault(),l(a.currentTarget)},
children:[n(R,{label:"Show",children:n("select",{name:"from",onChange:a=>i(a.currentTarget.value),children:ip(u_,e.from)})}),r==="offset"&&n(R,{label:"Offset",children:n("input",{name:"offset",required:!0,
inputMode:"numeric",pattern:"\\d+",defaultValue:e.offset??""})}),r==="time"&&n(R,{label:"Time",children:n("input",{name:"time",type:"datetime-local",required:!0,step:1,defaultValue:p_(e.time_ms)})}),n(
R,{label:"Partition",children:n("input",{name:"partition",type:"number",min:0,max:t-1,placeholder:"All",defaultValue:e.partition??""})}),n(R,{label:"Key",children:n("input",{name:"key",placeholder:"An\
y",defaultValue:e.key??""})}),n(R,{label:"Filter",children:n("input",{name:"filter",placeholder:"body.total > 100",maxLength:2e3,spellcheck:!1,defaultValue:e.filter??""})}),n(R,{label:"Language",children:n(
"select",{name:"language",children:ip(m_,e.language)})}),n("label",{class:"topic-option",title:"Include records of open and aborted transactions",children:[n("input",{name:"uncommitted",type:"checkbox",
value:"true",defaultChecked:e.uncommitted==="true"})," ","Uncommitted"]}),n("button",{type:"submit",class:"primary",children:"Apply"})]})}var _l=500,yl=200;function d_({name:e,selection:t,isMerged:o}){let{from:r="newest",key:i,filter:s}=t,l=r==="newest"?-1:1,a=Ot("topic/records",{name:e,...t},{merge:(d,b)=>[...d,...b].slice(-_l)}),u=[...a.
rows];o&&u.sort((d,b)=>l*(d.time_ms-b.time_ms));let p=()=>a.isRunning?n("span",{class:"loading",children:"Reading\u2026"}):a.next!==null||a.unavailable?"No records found so far.":s?"No record matches.\
 A filter that names a missing field does not match.":i||r==="offset"||r==="time"?"No record matches.":n(v,{children:["No records. Send one here, or with ",n("code",{children:["kontiki produce ",e]}),
"."]});return n(v,{children:[n(kt,{scan:a}),u.length===_l&&n("p",{class:"hint",children:["Showing the ",_l," found last."]}),n(Ci,{rows:u,unavailable:a.unavailable,empty:p()})]})}function cp({name:e,topic:t,
changes:o}){let r=lp(),{record:i}=W(),[s,l]=G(0);if(!t.can.read)return n("p",{class:"empty",children:"Viewing records requires permission to read the topic."});let a=r.partition?1:t.partitions,u=r.from===
"live";return n(v,{children:[n(ap,{selection:r,partitions:t.partitions,onRepeat:()=>l(s+1)}),a>yl&&n("p",{class:"caution",children:[u?`Only the first ${yl} partitions are followed.`:`Partitions are re\
ad in groups of ${yl}, one group after the other.`," ","Enter a partition to see a later one."]}),u?n(op,{params:{name:e,...r}},F(String(s),r)):n(d_,{name:e,selection:r,isMerged:a>1},`${o} ${s}`),i&&n(
rp,{name:e,address:i,uncommitted:r.uncommitted},i)]})}var Pi=(e,t)=>e.settings.find(o=>o.name===t)?.value??"";function g_(e){return[[e.unavailable>0,{level:"critical",text:`${j(e.unavailable,"partition")} unavailable`}],[Pi(e,"cleanup_policy").includes("\
compact"),{level:"notice",text:"compacted"}],[Pi(e,"event_store")==="true",{level:"notice",text:"event store"}]].filter(([o])=>o).map(([,o])=>o)}function h_({changes:e,...t}){let{name:o,topic:r}=t,i=Pi(
r,"schema_subject"),s=Pi(r,"cleanup_policy").includes("compact"),l=()=>n(Vt,{children:n(cp,{...t,changes:e})}),a=()=>n(X,{title:"Settings",actions:n(Ym,{...t}),children:[i&&n("p",{children:["Values mu\
st match ",n("a",{href:F("/schema",{name:i}),children:"their schema"}),"."]}),n(vi,{settings:r.settings})]});return n(v,{children:[n(hn,{nodes:r.silent}),n(xn,{figures:[[s?"Records, at most":"Records",
N(r.records)],["Stored",he(r.bytes)],["Partitions",N(r.partitions)],["In/s",Je(r.flow?.records_in)],["Out/s",Je(r.flow?.records_out)]]}),n(Nn,{tabs:{records:["Records",l],partitions:["Partitions",()=>n(
tp,{...t})],consumers:["Consumers",()=>n(Xm,{name:o})],charts:["Charts",()=>n(Zt,{kind:"topic",name:o})],settings:["Settings",a]}})]})}function up(){let{name:e=""}=W(),t=oe(e?"topic":null,{name:e},{intervalMs:5e3}),
[o,r]=G(0);if(!e)return n(me,{title:"Topic",children:n("p",{class:"empty",children:["Choose a topic from ",n("a",{href:"/topics",children:"the list"}),"."]})});let i=t.data,s=()=>r(a=>a+1),l=i&&n(v,{children:[
n(zm,{name:e,topic:i,onChange:s}),n(Qm,{name:e,topic:i,onChange:s}),n(jm,{name:e,topic:i})]});return n(me,{kind:"Topic",title:e,notes:i&&g_(i),actions:l,children:n(pe,{state:t,children:a=>n(h_,{name:e,
topic:a,changes:o})})})}var uo=(e,t,o,r)=>({title:e,sort:t,cell:o,hint:r,isNumber:!0}),b_=[{title:"Topic",sort:"name",cell:e=>n(S,{name:e.name,page:"/topic"})},uo("Partitions","-partitions",e=>N(e.partitions)),uo("Records","\
-records",e=>N(e.records),"Number of stored records"),uo("Stored","-bytes",e=>he(e.bytes),"Total size of the stored records"),uo("In/s","-records_in",e=>Je(e.flow?.records_in),"Records written per sec\
ond"),uo("Out/s","-records_out",e=>Je(e.flow?.records_out),"Records read per second by all consumers"),uo("Bytes in/s","-bytes_in",e=>he(e.flow?.bytes_in)),uo("Bytes out/s","-bytes_out",e=>he(e.flow?.
bytes_out))];async function __({name:e,partitions:t,...o}){let r=Object.fromEntries(Object.entries(o).filter(([,i])=>i));await re("topic/create",{name:e,partitions:Number(t),settings:r}),fe(F("/topic",
{name:e}))}function y_(){return n(be,{label:"Create topic",confirm:"Create",onSubmit:__,children:[n(R,{label:"Name",hint:"Letters, digits, dots, underscores and hyphens.",children:n("input",{name:"nam\
e",required:!0,maxLength:249,autocomplete:"off"})}),n(R,{label:"Partitions",hint:"You can add partitions later, but not remove them.",children:n("input",{name:"partitions",type:"number",required:!0,min:1,
max:1e4,defaultValue:"1"})}),n(R,{label:"Cleanup",children:n("select",{name:"cleanup_policy",children:[n("option",{value:"",children:"Delete old records"}),n("option",{value:"compact",children:"Compac\
t: keep the newest record of each key"}),n("option",{value:"compact,delete",children:"Compact, and delete old records"})]})}),n(R,{label:"Retention",hint:"Such as 12h or 30d; -1 for no limit; empty fo\
r the default.",children:n("input",{name:"retention_ms",autocomplete:"off"})})]})}function mp(){return n(me,{title:"Topics",actions:n(y_,{}),children:n(Ze,{path:"topics",label:"Topics",columns:b_,rowKey:e=>e.
name,empty:n(v,{children:["No topics. Create one here, or with ",n("code",{children:"kontiki topic create NAME"}),"."]})})})}var v_=60,jo={partitions:["partition","/topic","Consumers with read_committed cannot read past it."],leases:["pinned lease","/queue","These messages are not redelivered, expired or purged."],offsets:[
"pending offset","/group","A new owner of these partitions waits."],messages:["staged message","/queue","They count toward the queue's limits."],records:["staged record","/topic","Nothing; they are in\
visible until the commit."]},Ai=({is_kafka:e})=>e?"Kafka transaction":"Unit of work",vl=({state:e})=>e==="committed"||e==="aborted";function Vi(e){return{level:!vl(e)&&e.age>=v_?"warning":"notice",text:e.
state}}function Ei({holdings:e,limit:t}){let{rows:o,omitted:r,unavailable:i}=e,s=r+Math.max(o.length-t,0);return n("ul",{class:"transactions-holdings",children:[o.slice(0,t).map(({kind:l,name:a,count:u})=>n(
"li",{children:[j(u,jo[l][0])," in ",n(S,{name:a,page:jo[l][1]})]},`${l} ${a}`)),s>0&&n("li",{children:["writes to ",j(s,"other object")]}),i.length>0&&n("li",{children:["unknown writes on shard ",i.join(
", ")]})]})}var w_=10;function pp({transaction:e}){let{id:t,state:o,is_kafka:r,holdings:i,can:s}=e,l=u=>async()=>{await re("transaction/decide",{id:t,decision:u})},a=i&&n(Ei,{holdings:i,limit:w_});return n(v,{children:[
o==="prepared"&&n(be,{label:"Commit",title:"Commit this unit of work?",isAllowed:s.decide,onSubmit:l("commit"),children:[n("p",{children:"All its writes take effect. This cannot be undone."}),a,n("p",
{class:"caution",children:"If it is part of a two-phase commit, check first that the other database has committed it."})]}),(o==="prepared"||o==="open")&&n(be,{label:"Abort",title:r?"Abort this Kafka \
transaction?":"Abort this unit of work?",isAllowed:s.decide,isDestructive:!0,onSubmit:l("abort"),children:[n("p",{children:[r?"Its records and offsets are discarded, and its producer cannot commit it.":
"Its writes are discarded, and its leases, offsets and key are freed."," ","This cannot be undone."]}),a,o==="prepared"&&n("p",{class:"caution",children:"If it is part of a two-phase commit, check fir\
st that the other database has not committed it, and no longer can."})]})]})}var S_={open:"Its client can still add writes.",prepared:"It waits for a commit or an abort, without a deadline.",committing:"It is committed, but some shards have not applied its writes yet.",aborting:"\
It is aborted, but some shards have not discarded its writes yet.",committed:"All its writes have taken effect.",aborted:"All its writes were discarded."},x_=[{title:"Name",cell:({kind:e,name:t})=>n(S,
{name:t,page:jo[e][1]})},{title:"Holds",cell:({kind:e,count:t})=>j(t,jo[e][0])},{title:"Effect on others",cell:({kind:e})=>jo[e][2]}];function N_({rows:e,omitted:t,unavailable:o}){let r=t>0||o.length>
0;return n(X,{title:"Holdings",children:[o.length>0&&n("p",{class:"caution",children:["This list is incomplete: no response from ",n("a",{href:"/shards",children:"shard"})," ",o.join(", "),"."]}),n(ce,
{label:"Holdings",columns:x_,rows:e,rowKey:({kind:i,name:s})=>`${i} ${s}`,empty:r?"None can be shown.":"It holds no queue, topic or group."}),t>0&&n("p",{class:"hint",children:["It also writes to ",j(
t,"other object"),"."]})]})}function k_({transaction:e}){let{id:t,name:o,is_kafka:r,state:i,started_ms:s,timeout:l,shards:a,holdings:u}=e,p=o?n(S,{name:o}):void 0;return n(v,{children:[n("p",{role:"st\
atus",children:S_[i]}),n(qe,{facts:[["Id",t],[r?"Transactional id":"Idempotency key",p],["Started",`${ae(s)} (${Ee(e.age)} ago)`],["Times out in",l===null?void 0:Ee(l)],["Shards",a.join(", ")]]}),u&&!vl(
e)&&n(N_,{...u})]})}function dp({id:e}){let t=oe("transaction",{id:e}),{data:o}=t;return n(me,{kind:o?Ai(o):"Transaction",title:o?.name||e,notes:o?[Vi(o)]:[],actions:o&&n(pp,{transaction:o}),children:[
n(pe,{state:t,children:r=>n(k_,{transaction:r})}),n("p",{children:n("a",{href:"/transactions",children:"All transactions"})})]})}var fp=({id:e,name:t})=>F("/transactions",{id:e,name:t||e}),T_=[{title:"Name",hint:"Idempotency key or transactional id",cell:e=>n("a",{href:fp(e),children:n(S,{name:e.name||e.id})})},{title:"State",cell:e=>n(
ie,{notes:[Vi(e)]})},{title:"Age",isNumber:!0,cell:e=>Ee(e.age)},{title:"Times out in",isNumber:!0,cell:({state:e,timeout:t})=>e==="prepared"?"never":Ee(t)},{title:"Kind",cell:Ai},{title:"Holds",cell:e=>e.
holdings?n(Ei,{holdings:e.holdings,limit:3}):n("a",{href:fp(e),children:"Show"})}];function C_({list:e,unavailable:t}){return e.total>0?"Nothing matches.":t.length>0?"The other shards have no unfinish\
ed transaction.":"No transaction that you may see is unfinished. Most finish within milliseconds."}function P_(e){let{list:t,is_truncated:o,unavailable:r}=e;return n(v,{children:[r.length>0&&n("p",{class:"\
caution",children:["This list is incomplete: no response from ",n("a",{href:"/shards",children:"shard"})," ",r.join(", "),"."]}),o&&n("p",{class:"caution",children:["There are too many transactions to\
 examine here. List all with"," ",n("code",{children:"kontiki transaction list"}),"."]}),n(ce,{label:"Transactions",columns:T_,rows:t.rows,rowKey:({id:i})=>i,empty:C_(e)}),t.found>t.rows.length&&n("p",
{class:"hint",children:["These are the oldest ",N(t.rows.length)," of ",N(t.found),". Search to find others."]})]})}function A_(){let{search:e}=W(),o=oe("transactions",{search:e},{intervalMs:5e3,keepsData:!0});
return n(me,{title:"Transactions",children:[n("p",{class:"hint",children:"Unfinished units of work and Kafka transactions, oldest first. Open one to commit or abort it."}),n(Tn,{label:"Search transact\
ions"}),n(pe,{state:o,children:r=>n(P_,{...r})})]})}function gp(){let{id:e}=W();return e?n(dp,{id:e}):n(A_,{})}var Ri={"/":{Component:cm},"/queues":{Component:Rm},"/queue":{Component:Vm,parent:"/queues"},"/topics":{Component:mp},"/topic":{Component:up,parent:"/topics"},"/groups":{Component:Qu},"/group":{Component:zu,
parent:"/groups"},"/subscriptions":{Component:tm},"/exchanges":{Component:fc},"/exchange":{Component:mc,parent:"/exchanges"},"/messages":{Component:em},"/events":{Component:Qa},"/stream":{Component:Gm,
parent:"/events"},"/schemas":{Component:Hm},"/schema":{Component:$m,parent:"/schemas"},"/transactions":{Component:gp},"/connections":{Component:qa},"/access":{Component:Ha},"/history":{Component:ju},"\
/shards":{Component:Bm}},hp=[[["/","Overview"],["/history","History"],["/messages","Find a message"]],[["/queues","Queues"],["/exchanges","Exchanges"],["/topics","Topics"],["/groups","Groups"],["/subs\
criptions","Subscriptions"]],[["/events","Events"],["/schemas","Schemas"],["/transactions","Transactions"]],[["/connections","Connections"],["/access","Access"],["/shards","Shards"]]];function V_(){let e=Ri[location.pathname].parent??location.pathname;return n("nav",{class:"pages","aria-label":"Pages",children:hp.map(t=>n("ul",{children:t.map(([o,r])=>n("li",{children:n("a",{href:o,
"aria-current":o===e?"page":void 0,children:r})},o))},t[0][0]))})}function E_({state:{data:e,error:t,loadedMs:o}}){if(!t)return null;let r=t.status===0&&e?`Node ${e.node} is not responding.`:t.message,
i=t.status===401||t.status===403;return n("p",{class:"banner",role:"alert",children:[r,i&&" Reload the page to log in.",e&&` Showing data from ${ae(o)}.`]})}function R_(){let[e]=wa(console.error),{Component:t}=Ri[location.
pathname];return e?n(Qe,{error:e}):n(t,{})}function M_(){let{name:e=""}=W(),t=oe("session"),{data:o,error:r}=t,i=Pe(null),s=`${location.pathname}?${e}`,l=Pe(s);return ge(()=>{l.current!==s&&(l.current=
s,i.current?.focus({preventScroll:!0}),scrollTo(0,0))},[s]),n(ds.Provider,{value:{session:o,isStale:r!==void 0},children:[n("header",{class:r&&"stale",children:[n("a",{class:"skip",href:"#content",children:"\
Skip to content"}),n("a",{class:"brand",href:"/",children:[n("img",{src:"/icon.svg",alt:"",width:"24",height:"24"}),"Kontiki"]}),n("p",{class:"health",role:"status",children:o?.health&&!r&&n("a",{href:"\
/",children:n(ie,{notes:[o.health]})})}),n(V_,{})]}),n("main",{ref:i,id:"content",tabIndex:-1,children:[n(E_,{state:t}),n("div",{class:r&&"stale",children:n(R_,{},s)})]}),n("footer",{children:[n("p",{
children:[o&&`Served by node ${o.node}, Kontiki ${o.version}. `,o?.user&&n(v,{children:["Logged in as ",n(S,{name:o.user}),"."," "]}),o?.write_refusal&&`Read-only: ${o.write_refusal}.`]}),n("p",{children:[
n("a",{href:"/metrics",children:"Metrics"})," ",n("a",{href:"/readyz",children:"Readiness"})]})]})]})}document.addEventListener("keydown",e=>{let t=e.target instanceof Element&&e.target.matches("input\
, textarea, select"),o=document.querySelector("[type=search]");e.key!=="/"||t||e.ctrlKey||e.metaKey||!o||(e.preventDefault(),o.focus())});Ca(e=>Object.hasOwn(Ri,e));ca(n(M_,{}),document.getElementById(
"console"));
/*
diff 10.0.1

BSD 3-Clause License

Copyright (c) 2009-2015, Kevin Decker <kpdecker@gmail.com>
All rights reserved.

Redistribution and use in source and binary forms, with or without
modification, are permitted provided that the following conditions are met:

1. Redistributions of source code must retain the above copyright notice, this
   list of conditions and the following disclaimer.

2. Redistributions in binary form must reproduce the above copyright notice,
   this list of conditions and the following disclaimer in the documentation
   and/or other materials provided with the distribution.

3. Neither the name of the copyright holder nor the names of its
   contributors may be used to endorse or promote products derived from
   this software without specific prior written permission.

THIS SOFTWARE IS PROVIDED BY THE COPYRIGHT HOLDERS AND CONTRIBUTORS "AS IS"
AND ANY EXPRESS OR IMPLIED WARRANTIES, INCLUDING, BUT NOT LIMITED TO, THE
IMPLIED WARRANTIES OF MERCHANTABILITY AND FITNESS FOR A PARTICULAR PURPOSE ARE
DISCLAIMED. IN NO EVENT SHALL THE COPYRIGHT HOLDER OR CONTRIBUTORS BE LIABLE
FOR ANY DIRECT, INDIRECT, INCIDENTAL, SPECIAL, EXEMPLARY, OR CONSEQUENTIAL
DAMAGES (INCLUDING, BUT NOT LIMITED TO, PROCUREMENT OF SUBSTITUTE GOODS OR
SERVICES; LOSS OF USE, DATA, OR PROFITS; OR BUSINESS INTERRUPTION) HOWEVER
CAUSED AND ON ANY THEORY OF LIABILITY, WHETHER IN CONTRACT, STRICT LIABILITY,
OR TORT (INCLUDING NEGLIGENCE OR OTHERWISE) ARISING IN ANY WAY OUT OF THE USE
OF THIS SOFTWARE, EVEN IF ADVISED OF THE POSSIBILITY OF SUCH DAMAGE.

preact 11.3.0

The MIT License (MIT)

Copyright (c) 2015-present Jason Miller

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.

uplot 1.6.32

The MIT License (MIT)

Copyright (c) 2022 Leon Sorokin

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in
all copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN
THE SOFTWARE.
*/
